// Follows `GET /v1/events`. The browser's own EventSource cannot say who asks except in the address, where a token has no
// business; so the stream is read here.

import { Refused, send } from './api.js';

const PATH = '/v1/events?restarts=true';
/** Pause before another attempt; it doubles up to the longest. */
const PAUSE_MS = 1_000;
const PAUSE_MS_MAX = 15_000;
/** An idle stream has a sign of life every 15 seconds. One that misses two is opened again. */
const SILENCE_MS_MAX = 35_000;

/**
 * Calls `told({ name, id, data })` for each event until `signal` is aborted, and `state(word, error)` when the stream
 * begins (`live`) or ends (`waiting`). Goes on behind the last event that it saw.
 */
export async function follow({ signal, after, told, state }) {
    let last = after;
    let pause = PAUSE_MS;
    while (!signal.aborted) {
        // A hidden page gives its connection back: a browser has only six for each server.
        const quiet = new AbortController();
        const hide = () => document.hidden && quiet.abort();
        document.addEventListener('visibilitychange', hide);
        let timer;
        const alive = () => {
            clearTimeout(timer);
            timer = setTimeout(() => {
                state('waiting');
                quiet.abort();
            }, SILENCE_MS_MAX);
        };
        alive();
        try {
            const headers = { accept: 'text/event-stream', ...(last ? { 'last-event-id': last } : {}) };
            const response = await send(PATH, { headers, signal: AbortSignal.any([signal, quiet.signal]) });
            if (!response.ok) throw new Refused(response.status, await response.json());
            state('live');
            pause = PAUSE_MS;
            for await (const event of events(response.body, alive)) {
                last = event.id || last;
                told(event);
            }
            state('waiting');
        } catch (error) {
            if (signal.aborted) return;
            if (error.name !== 'AbortError') state('waiting', error);
        } finally {
            clearTimeout(timer);
            document.removeEventListener('visibilitychange', hide);
        }
        await seen(signal);
        await new Promise((wake) => setTimeout(wake, pause));
        pause = Math.min(pause * 2, PAUSE_MS_MAX);
    }
}

/** Returns when the page can be seen. */
function seen(signal) {
    if (!document.hidden) return null;
    return new Promise((wake) => {
        document.addEventListener('visibilitychange', wake, { once: true, signal });
        signal.addEventListener('abort', wake, { once: true });
    });
}

async function* events(body, alive) {
    const reader = body.pipeThrough(new TextDecoderStream()).getReader();
    let text = '';
    for (;;) {
        const { value, done } = await reader.read();
        if (done) return;
        alive();
        const blocks = (text + value).split('\n\n');
        text = blocks.pop();
        yield* blocks.map(parsed).filter(Boolean);
    }
}

/** One event; null: a sign of life. */
function parsed(block) {
    const fields = { event: 'message', id: '', data: '' };
    for (const line of block.split('\n')) {
        const [, name, value] = /^(\w+): ?(.*)$/.exec(line) ?? [];
        if (name in fields) fields[name] = value;
    }
    return fields.data ? { name: fields.event, id: fields.id, data: JSON.parse(fields.data) } : null;
}
