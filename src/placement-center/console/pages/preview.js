// @ts-check
// Shows where a reset would move the offsets, while its fields are being filled in.

import { h } from '../dom.js';
import { answers } from '../form.js';
import { sentence } from '../parts.js';
import { table } from '../table.js';
import { zoneName } from '../times.js';
import { clock, count, plural } from '../words.js';

/**
 * @typedef {import('./consumer.js').Consumer} Consumer
 * @typedef {{ topics: Consumer[], body: { to: unknown }, timeMs?: number }} Reset
 * @typedef {number | string | null} Offset Text if it is too large for a number.
 * @typedef {{ shard: number, old: Offset, new: Offset }} MovedOffset
 * @typedef {MovedOffset & { partition: string, step: bigint | null }} Move
 * @typedef {(consumer: Consumer, body: object) => Promise<{ offsets: MovedOffset[] }>} Send
 * @typedef {Map<Consumer, { shard: number, offset: Offset }[]>} Targets A null offset is the first record.
 * @typedef {{ targets?: Targets, error?: Error, renew: () => void }} Shown
 */

/** The pause in typing after which the preview is made. */
const TYPING_MS = 300;
/** Each topic takes one request, and a browser sends six to one server at a time. */
const PARALLEL = 4;
const ROWS_MAX = 5;

/**
 * An element that follows the form with dry runs.
 * @param {HTMLFormElement} form
 * @param {(given: Record<string, string>) => Reset} resetOf Throws if the fields are wrong.
 * @param {Send} send
 * @param {(shown: Shown | null) => void} onShown Gets what the element shows; null while that is being looked up.
 * @returns {HTMLElement}
 */
export function resetPreview(form, resetOf, send, onShown) {
    const element = h('div', { class: 'preview', role: 'status' });
    let timer = 0;
    let shownFor = '';
    const draw = async () => {
        const own = timer;
        const isWanted = () => own === timer && element.isConnected;
        const { content, ...outcome } = await dryRun(() => resetOf(answers(form)), send, isWanted).catch((error) => ({
            content: [h('small', null, sentence(`No preview: ${error.message}`))],
            error,
        }));
        if (!isWanted()) return;
        element.replaceChildren(...content);
        onShown({ ...outcome, renew });
    };
    const renew = () => {
        clearTimeout(timer);
        onShown(null);
        element.replaceChildren(h('small', null, 'Looking up the offsets …'));
        timer = setTimeout(draw, TYPING_MS);
    };
    const schedule = () => {
        const given = JSON.stringify(answers(form));
        if (given === shownFor) return;
        shownFor = given;
        renew();
    };
    form.addEventListener('input', schedule);
    form.addEventListener('change', schedule);
    schedule();
    return element;
}

/**
 * @param {() => Reset} read
 * @param {Send} send
 * @param {() => boolean} isWanted Ends the requests early.
 * @returns {Promise<{ content: HTMLElement[], targets: Targets }>}
 */
async function dryRun(read, send, isWanted) {
    const { topics, body, timeMs } = read();
    /** @type {Targets} */
    const targets = new Map();
    /** @type {Move[]} */
    const moves = [];
    const queue = topics.values();
    const work = async () => {
        for (const consumer of queue) {
            if (!isWanted()) return;
            const { offsets } = await send(consumer, { ...body, dry_run: true });
            const fixed = offsets.map(({ shard, new: to }) => ({ shard, offset: body.to === 'earliest' ? null : to }));
            targets.set(consumer, fixed);
            for (const moved of offsets) {
                const step = moved.old === null || moved.new === null ? null : BigInt(moved.new) - BigInt(moved.old);
                moves.push({ ...moved, partition: `${consumer.group}/${moved.shard}`, step });
            }
        }
    };
    await Promise.all(Array.from({ length: PARALLEL }, work));
    const distance = (/** @type {Move} */ { step }) => Math.abs(Number(step ?? 1));
    moves.sort((one, other) => distance(other) - distance(one));
    /** @type {{ name: string, align?: string, cell: (move: Move) => unknown }[]} */
    const columns = [
        { name: 'Partition', cell: (move) => move.partition },
        { name: 'Old offset', align: 'number', cell: (move) => count(move.old) },
        { name: 'New offset', align: 'number', cell: (move) => (move.new === null ? 'first' : count(move.new)) },
    ];
    const key = (/** @type {Move} */ move) => move.partition;
    const rows = moves.slice(0, ROWS_MAX);
    const sentences = [
        timeMs !== undefined && `Goes to ${clock(timeMs)} in ${zoneName(timeMs)}.`,
        effect(moves),
        moves.length > ROWS_MAX && `${ROWS_MAX} of ${count(moves.length)} partitions, the furthest move first:`,
    ];
    const content = [
        h('p', null, sentences.filter(Boolean).join(' ')),
        table({ label: 'Preview of the offsets', rows, small: true, chosen: null, key, none: '', columns }),
    ];
    return { content, targets };
}

/**
 * @param {Move[]} moves
 * @returns {string}
 */
function effect(moves) {
    const steps = moves.map(({ step }) => step).filter((step) => step !== null);
    const total = (/** @type {bigint} */ sign) =>
        Number(steps.filter((step) => step * sign > 0n).reduce((sum, step) => sum + step * sign, 0n));
    const known = `Skips ${plural(total(1n), 'record')} and repeats ${count(total(-1n))}`;
    const unknown = moves.length - steps.length;
    if (unknown === 0) return `${known}.`;
    const uncounted = `${plural(unknown, 'partition')} without a known offset`;
    return steps.length > 0 ? `${known}, not counting ${uncounted}.` : `No records can be counted for ${uncounted}.`;
}
