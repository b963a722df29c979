// @ts-check
// Draws an elastic group's shards: keys from top to bottom, and one column for each split or merge.

import { h, svg } from '../dom.js';
import { withTerms } from '../terms.js';
import { to } from '../visit.js';
import { clock } from '../words.js';

/**
 * @typedef {import('./reshard.js').Range} Range
 * @typedef {object} Lineage An open shard that is older than the loaded ones has only its range.
 * @property {string} [phase]
 * @property {number} [created_ms]
 * @property {number | null} [sealed_ms]
 * @property {string} [reason]
 * @property {string | null} [obstacle]
 * @typedef {{ shard: string, leader?: number | null, lineage: Range & Lineage }} Shard
 */

const HASHES = 2 ** 64;
/** The share of the picture's width and height that a shard's number needs. */
const LABEL_SHARE = 0.06;
const TIMES_SHOWN = 4;

/**
 * @param {Range} range
 * @returns {number} Its share of all keys.
 */
export function keyShare({ first, last }) {
    return Number(BigInt(`0x${last}`) - BigInt(`0x${first}`) + 1n) / HASHES;
}

/**
 * @param {Shard[]} shards
 * @returns {HTMLElement}
 */
export function lineagePicture(shards) {
    const created = new Set(shards.flatMap(({ lineage }) => lineage.created_ms ?? []));
    const times = [...created].sort((one, other) => one - other);
    const stride = Math.ceil(times.length / TIMES_SHOWN);
    const ticks = times.map((time, column) => {
        const isShown = column % stride === 0 && column + stride <= times.length;
        return isShown && svg('text', { x: length(column / times.length), y: '1em' }, clock(time));
    });
    const boxes = shards.map((shard) => box(shard, times));
    return h(
        'figure',
        { class: 'chart' },
        svg('svg', { class: 'lineage', role: 'group', 'aria-label': 'Key ranges over time' }, boxes),
        svg('svg', { class: 'times' }, ticks),
        h('small', null, 'Keys run from top to bottom, and each split or merge starts a column. Grey is sealed.'),
    );
}

/**
 * @param {Shard} shard
 * @param {number[]} times
 * @returns {SVGElement}
 */
function box({ shard, leader, lineage }, times) {
    const { number, first, phase, created_ms: created = times[0], sealed_ms: sealed, reason, obstacle } = lineage;
    const start = times.indexOf(created);
    const end = times.findIndex((time) => time > created && time >= (sealed ?? Infinity));
    const width = ((end < 0 ? times.length : end) - start) / times.length;
    const height = keyShare(lineage);
    const corner = { x: length(start / times.length), y: length(parseInt(first, 16) / HASHES) };
    const middle = { x: '50%', y: '50%' };
    const causes = [reason, obstacle].map((text) => withTerms(text ?? '').replaceAll('`', ''));
    const label = [shard, phase, leader === null && 'no leader', ...causes].filter(Boolean).join(' · ');
    const kind = (leader === null && 'bad') || (obstacle && 'warn') || phase;
    return svg(
        'a',
        { href: to('shards', { shard }), class: kind, 'aria-label': label, 'data-key': shard },
        svg('title', null, label),
        svg(
            'svg',
            { ...corner, width: length(width), height: length(height) },
            svg('rect', { width: '100%', height: '100%' }),
            Math.min(width, height) >= LABEL_SHARE && svg('text', middle, number),
        ),
    );
}

/**
 * @param {number} share
 * @returns {string}
 */
function length(share) {
    return `${share * 100}%`;
}
