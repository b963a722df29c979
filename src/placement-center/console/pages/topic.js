// @ts-check
// The data of a topic: its size, records and rates, and its partitions.

import { query } from '../api.js';
import { h } from '../dom.js';
import { shard as shardLink } from '../links.js';
import { button, link, problem, section } from '../parts.js';
import { shownSum } from '../sums.js';
import { table } from '../table.js';
import { to } from '../visit.js';
import { bytes, count, span } from '../words.js';
import { offsetColumns } from './offsets.js';
import { state } from './shard.js';
import { copies, leader, legend, shardCount } from './shards.js';

/**
 * @typedef {import('../visit.js').Visit} Visit
 * @typedef {{ value: number | null, shards: number }} ShardSum
 * @typedef {'size_bytes' | 'bytes_in_per_second' | 'bytes_out_per_second'} Figure
 * @typedef {{ number: number } & Record<Figure, number | null>} Load
 * @typedef {{ shards: number, loads: Load[] } & Record<Figure | 'records' | 'end_offsets', ShardSum>} Totals
 * @typedef {Record<'problem' | 'state' | 'detail' | 'lineage', unknown> & { shard: string }} Condition
 * @typedef {Record<'leader' | 'preferred' | 'recovering' | 'replicas' | 'learners' | 'isr' | 'elr', unknown>} Placement
 * @typedef {import('./offsets.js').Offsets & Condition & Placement} Partition
 * @typedef {{ shards: Partition[], total: number, error?: Error }} Partitions
 * @typedef {{ shards: number, elastic: object | undefined, size_bytes?: ShardSum }} Listed
 * @typedef {{ id: number, shards: number, time: number, end: number }} Sample
 * @typedef {{ totals: Totals, partitions: Partitions, samples: Sample[], skipped: number }} Data
 */

const PAGE = 20;
/** The rate of records is an average over at most this long. */
const WINDOW_MS = 32_000;
/** Brokers report their offsets every one to five seconds, so a rate over a shorter time would be noise. */
const WINDOW_MIN_MS = 4_000;
const RATE = new Intl.NumberFormat('en', { maximumSignificantDigits: 3 });
const NO_OFFSETS = 'A partition has no leader, or its leader does not report its offsets';
const NO_LOAD = 'A partition has no leader or no load report, or is not among the hottest of a large cluster';
const NO_SIZE = 'A partition has no leader, or its leader does not report its size';

/**
 * Takes one request, however many partitions there are.
 * @param {{ id: number, name: string, data: Totals }} topic
 * @param {Visit} visit
 * @returns {Promise<Data>}
 */
export async function loadData({ id, name, data: totals }, visit) {
    const skipped = /^\d{1,9}$/.test(visit.values.from) ? Number(visit.values.from) : 0;
    const wanted = query({ group: name, sort: 'problem', offsets: true, limit: PAGE, after: skipped });
    const time = performance.now();
    const partitions = /** @type {Partitions} */ (await visit.look(`${visit.cluster}/shards${wanted}`));
    const kept = /** @type {{ samples?: Sample[] }} */ (visit.kept);
    kept.samples = sampled(kept.samples ?? [], id, totals, time);
    return { totals, partitions, samples: kept.samples, skipped };
}

/**
 * Adds a sample of the end offsets. Only complete sums over the same partitions can be compared.
 * @param {Sample[]} earlier
 * @param {number} id
 * @param {Totals} totals
 * @param {number} time
 * @returns {Sample[]}
 */
function sampled(earlier, id, { shards, end_offsets: ends }, time) {
    if (ends.value === null || ends.shards < shards) return [];
    const end = Number(ends.value);
    const goesOn = earlier.every((sample) => sample.id === id && sample.shards === shards && sample.end <= end);
    return [...earlier.filter((sample) => goesOn && time - sample.time <= WINDOW_MS), { id, shards, time, end }];
}

/**
 * @param {Data} data
 * @returns {HTMLElement}
 */
export function dataFigures({ totals, samples }) {
    /** @type {(sum: ShardSum, reason: string, format: (value: number) => string) => unknown} */
    const shown = ({ value, shards: known }, reason, format) =>
        shownSum({ value, known, all: totals.shards }, 'partition', reason, format);
    const figures = [
        ['Size', 'Of one replica of each partition', shown(totals.size_bytes, NO_LOAD, bytes)],
        ['Records', 'From the first to the last offset of each partition', shown(totals.records, NO_OFFSETS, count)],
        ['Records in', 'The growth of the last offsets while this page is open', recordRate(samples)],
        ['Bytes in', 'What the leaders receive', shown(totals.bytes_in_per_second, NO_LOAD, byteRate)],
        ['Bytes out, with replication', 'What the leaders send', shown(totals.bytes_out_per_second, NO_LOAD, byteRate)],
    ];
    return h(
        'dl',
        { class: 'figures' },
        figures.map(([name, title, value]) => h('div', null, h('dt', { title }, name), h('dd', null, value))),
    );
}

/**
 * The column for the list of topics. An assignment group has no size, and sorts with the unknown ones, below 0.
 * @returns {{ name: string, align: string, sort: string } & Record<'value' | 'cell', (topic: Listed) => unknown>}
 */
export function sizeColumn() {
    const cell = (/** @type {Listed} */ topic) => {
        if (!topic.size_bytes) return '';
        const { value, shards: known } = topic.size_bytes;
        return shownSum({ value, known, all: shardCount(topic) }, 'partition', NO_SIZE, bytes);
    };
    const value = (/** @type {Listed} */ { size_bytes: size }) => Number(size?.value ?? -1);
    return { name: 'Size of one replica', align: 'number', sort: 'size', value, cell };
}

/**
 * @param {number | null | undefined} value
 * @returns {string}
 */
function byteRate(value) {
    return value === null || value === undefined ? '–' : `${bytes(value)}/s`;
}

/**
 * @param {Sample[]} samples
 * @returns {unknown}
 */
function recordRate(samples) {
    const [first, last] = [samples[0], samples.at(-1)];
    if (!last) return shownSum({ value: null, known: 0, all: 0 }, 'partition', NO_OFFSETS);
    const ms = last.time - first.time;
    if (ms < WINDOW_MIN_MS) return h('span', { class: 'dim' }, 'measuring …');
    return [`${RATE.format(((last.end - first.end) * 1_000) / ms)}/s`, h('small', null, `in the last ${span(ms)}`)];
}

/**
 * @param {string} name
 * @param {Data} data
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
export function partitionSection(name, { totals, partitions: { shards: rows, total, error }, skipped }, visit) {
    if (error) return section('Partitions', null, problem(error));
    const loads = new Map(totals.loads.map((load) => [`${name}/${load.number}`, load]));
    /** @type {{ name: string, align?: string, cell: (partition: Partition) => unknown }[]} */
    const columns = [
        { name: 'Partition', cell: ({ shard }) => shardLink(shard) },
        { name: 'State', cell: state },
        { name: 'Leader', cell: (partition) => leader({ ...partition, address: null }) },
        { name: 'Replicas', cell: copies },
        ...offsetColumns(),
        { name: 'Size', align: 'number', cell: ({ shard }) => bytes(loads.get(shard)?.size_bytes) },
        { name: 'Bytes in', align: 'number', cell: ({ shard }) => byteRate(loads.get(shard)?.bytes_in_per_second) },
    ];
    const key = (/** @type {Partition} */ { shard }) => shard;
    const none = 'There are no more partitions.';
    return section(
        'Partitions',
        link('Search and sort', to('shards', { group: name })),
        legend(),
        table({ label: 'Partitions', rows, columns, key, none, small: false, chosen: null }),
        (total > PAGE || skipped > 0) && pages(skipped, total, visit),
    );
}

/**
 * Has its own value in the URL, because the key ranges on the same page use `after`.
 * @param {number} skipped
 * @param {number} total
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
function pages(skipped, total, visit) {
    const end = Math.min(skipped + PAGE, total);
    const go = (/** @type {number} */ from) => () => visit.set({ from: from > 0 ? String(from) : undefined });
    return h(
        'nav',
        { class: 'row', 'aria-label': 'Pages of partitions' },
        button('Previous partitions', go(Math.min(skipped, total) - PAGE), { disabled: skipped === 0 }),
        button('Next partitions', go(end), { disabled: end === total }),
        skipped < total &&
            h('span', { class: 'dim' }, `${count(skipped + 1)} to ${count(end)} of ${count(total)}, problems first`),
    );
}
