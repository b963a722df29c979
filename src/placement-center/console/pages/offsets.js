// @ts-check
// The columns for the offsets of a partition's records.

import { h } from '../dom.js';
import { count } from '../words.js';

/** @typedef {{ start_offset?: number, end_offset?: number }} Offsets */

/** @returns {{ name: string, align: string, cell: (partition: Offsets) => unknown }[]} */
export function offsetColumns() {
    return [
        { name: 'First offset', align: 'number', cell: ({ start_offset: start }) => count(start) },
        { name: 'Last offset', align: 'number', cell: lastOffset },
    ];
}

/**
 * @param {Offsets} partition
 * @returns {unknown}
 */
function lastOffset({ start_offset: start, end_offset: end }) {
    if (end === undefined) return '–';
    return start === end ? h('span', { class: 'dim' }, 'empty') : (BigInt(end) - 1n).toLocaleString('en');
}
