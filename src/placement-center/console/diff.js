// @ts-check
// The difference between two texts, line by line.

import { h } from './dom.js';

/** Pairs of lines that are compared. Beyond that, all lines from the first change to the last count as replaced. */
const PAIRS_MAX = 4_000_000;
/** Unchanged lines that are shown before the first change and after the last. */
const CONTEXT = 3;

/**
 * @param {string} before
 * @param {string} after
 * @returns {HTMLElement}
 */
export function diff(before, after) {
    const [from, to] = [before, after].map((text) => text.replaceAll('\r', '␍').split('\n'));
    const shorter = Math.min(from.length, to.length);
    let [head, tail] = [0, 0];
    while (head < shorter && from[head] === to[head]) head += 1;
    while (head + tail < shorter && from.at(-1 - tail) === to.at(-1 - tail)) tail += 1;
    const end = from.length - tail;
    return h('pre', { class: 'diff', tabindex: 0, 'aria-label': 'Changes' }, [
        from.slice(Math.max(head - CONTEXT, 0), head).map(unchanged),
        edits(from.slice(head, end), to.slice(head, to.length - tail)),
        from.slice(end, end + CONTEXT).map(unchanged),
    ]);
}

const unchanged = (/** @type {string} */ line) => h('span', null, `  ${line}`);
const removed = (/** @type {string} */ line) => h('del', null, `- ${line}`);
const added = (/** @type {string} */ line) => h('ins', null, `+ ${line}`);

/**
 * Keeps the longest common subsequence.
 * @param {string[]} from
 * @param {string[]} to
 * @returns {HTMLElement[]}
 */
function edits(from, to) {
    if (from.length * to.length > PAIRS_MAX) return [removed(from.join('\n- ')), added(to.join('\n+ '))];
    const common = Array.from({ length: from.length + 1 }, () => new Uint16Array(to.length + 1));
    for (let i = from.length - 1; i >= 0; i -= 1) {
        for (let j = to.length - 1; j >= 0; j -= 1) {
            common[i][j] = from[i] === to[j] ? common[i + 1][j + 1] + 1 : Math.max(common[i + 1][j], common[i][j + 1]);
        }
    }
    const lines = [];
    let [i, j] = [0, 0];
    while (i < from.length && j < to.length) {
        if (from[i] === to[j]) {
            lines.push(unchanged(from[i++]));
            j += 1;
        } else {
            lines.push(common[i + 1][j] >= common[i][j + 1] ? removed(from[i++]) : added(to[j++]));
        }
    }
    return lines.concat(from.slice(i).map(removed), to.slice(j).map(added));
}
