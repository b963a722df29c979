// @ts-check
// Sums of which some parts may be unknown.

import { h } from './dom.js';
import { mark } from './parts.js';
import { count, plural } from './words.js';

/** @typedef {{ value: number | null, known: number, all: number }} Sum `value` is of the `known` parts. */

/**
 * @param {(number | null | undefined)[]} parts
 * @returns {Sum}
 */
export function sumOf(parts) {
    const known = parts.filter((part) => part !== null && part !== undefined);
    const value = known.length > 0 ? known.reduce((sum, part) => sum + Number(part), 0) : null;
    return { value, known: known.length, all: parts.length };
}

/**
 * An incomplete sum is shown as a lower bound, or as unknown if that bound is 0.
 * @param {Sum} sum
 * @param {string} part What it is a sum over, such as "partition".
 * @param {string} reason Why a part may be unknown.
 * @param {(value: number) => string} [format]
 * @returns {unknown}
 */
export function shownSum({ value, known, all }, part, reason, format = count) {
    if (value !== null && known === all) return format(value);
    if (!value) return mark('unknown', '', reason);
    const coverage = h('small', { class: 'below' }, `known for ${count(known)} of ${plural(all, part)}`);
    return h('span', { title: reason }, `at least ${format(value)}`, coverage);
}
