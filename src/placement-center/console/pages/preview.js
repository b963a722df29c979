// @ts-check
// Shows where a reset would move the offsets, while its fields are being filled in.

import { h } from '../dom.js';
import { answers } from '../form.js';
import { table } from '../table.js';
import { zoneName } from '../times.js';
import { clock, count, plural } from '../words.js';

/**
 * @typedef {import('./consumer.js').Consumer} Consumer
 * @typedef {{ topics: Consumer[], body: object, timeMs?: number }} Reset
 * @typedef {number | string | null} Offset Text if it is too large for a number.
 * @typedef {{ shard: number, old: Offset, new: Offset }} MovedOffset
 * @typedef {MovedOffset & { partition: string, step: bigint | null }} Move
 * @typedef {(consumer: Consumer, body: object) => Promise<{ offsets: MovedOffset[] }>} Send
 */

/** The pause in typing after which the preview is made. */
const TYPING_MS = 300;
/** Each topic takes one request. */
const TOPICS_MAX = 20;
const ROWS_MAX = 5;

/**
 * An element that follows the form with dry runs.
 * @param {HTMLFormElement} form
 * @param {(given: Record<string, string>) => Reset} resetOf Throws if the fields are wrong.
 * @param {Send} send
 * @returns {HTMLElement}
 */
export function resetPreview(form, resetOf, send) {
    const element = h('div', { class: 'preview', role: 'status' });
    let timer = 0;
    let shownFor = '';
    const draw = async () => {
        const own = timer;
        if (!element.isConnected) return;
        const content = await dryRun(() => resetOf(answers(form)), send).catch((error) => [
            h('small', null, `No preview: ${error.message}`),
        ]);
        if (own === timer) element.replaceChildren(...content);
    };
    const schedule = () => {
        const given = JSON.stringify(answers(form));
        if (given === shownFor) return;
        shownFor = given;
        clearTimeout(timer);
        element.replaceChildren(h('small', null, 'Looking up the offsets …'));
        timer = setTimeout(draw, TYPING_MS);
    };
    form.addEventListener('input', schedule);
    form.addEventListener('change', schedule);
    schedule();
    return element;
}

/**
 * @param {() => Reset} read
 * @param {Send} send
 * @returns {Promise<HTMLElement[]>}
 */
async function dryRun(read, send) {
    const { topics, body, timeMs } = read();
    const requests = topics.slice(0, TOPICS_MAX).map(async (consumer) => {
        const { offsets } = await send(consumer, { ...body, dry_run: true });
        return offsets.map((moved) => ({
            ...moved,
            partition: `${consumer.group}/${moved.shard}`,
            step: moved.old === null || moved.new === null ? null : BigInt(moved.new) - BigInt(moved.old),
        }));
    });
    const moves = (await Promise.all(requests)).flat();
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
        topics.length > TOPICS_MAX && `This covers only ${TOPICS_MAX} of ${plural(topics.length, 'topic')}.`,
        moves.length > ROWS_MAX && `${ROWS_MAX} of ${count(moves.length)} partitions, the furthest move first:`,
    ];
    return [
        h('p', null, sentences.filter(Boolean).join(' ')),
        table({ label: 'Preview of the offsets', rows, small: true, chosen: null, key, none: '', columns }),
    ];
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
