// @ts-check
// A consumer group in one topic: its lag over time and its offsets.

import { path } from '../api.js';
import { chart } from '../chart.js';
import { h } from '../dom.js';
import { shard as shardLink } from '../links.js';
import { facts, mark, problem, section } from '../parts.js';
import { shownSum, sumOf } from '../sums.js';
import { table } from '../table.js';
import { count, span } from '../words.js';

/**
 * @typedef {import('../visit.js').Visit} Visit
 * @typedef {{ lag: number | null }} Lag
 * @typedef {Lag & { id: number, alias: string, shards: number, last_poll_ms: number | null, evicted: boolean }} Member
 * @typedef {Record<'offset' | 'end' | 'member', number | null>} Position
 * @typedef {Lag & Position & { number: number, start?: number, stuck?: boolean }} Shard
 * @typedef {{ warning: string | null, warnings?: string[], expired_records?: number }} Trouble
 * @typedef {{ members: Member[], external?: boolean }} Readers
 * @typedef {Lag & Trouble & Readers & { id: number, group: string, name: string }} Consumer
 * @typedef {{ poll_limit_ms: number, expiry_ms: number | null }} Settings
 * @typedef {Consumer & Settings & { shards?: Shard[], lag_history?: (number | null)[], error?: Error }} Details
 */

const UNKNOWN_LAG = 'A leader has not reported where its partition ends, or an offset is beyond that';
const STUCK = 'It has unread records and a member, but no commit for a minute or more';
const SAMPLE_MS = 5_000;
const SHARDS_SHOWN = 20;

/**
 * @param {{ group: string, name: string }} consumer
 * @param {Visit} visit
 * @returns {string}
 */
export function consumerUrl({ group, name }, visit) {
    return visit.cluster + path`/groups/${group}/consumers/${name}`;
}

/**
 * The lag of one row, or the sum of one for each topic.
 * @param {Lag[]} rows
 * @returns {unknown}
 */
export function lagOf(...rows) {
    return shownSum(sumOf(rows.map(({ lag }) => lag)), 'topic', UNKNOWN_LAG);
}

/**
 * The lag in several topics together. They are sampled at the same times, but may have begun at different ones.
 * @param {Details[]} topics
 * @param {string} name Of the line.
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
export function lagChart(topics, name, visit) {
    const histories = topics.map(({ lag_history: history = [] }) => history);
    const length = Math.min(...histories.map((history) => history.length));
    const values = Array.from({ length }, (_, index) => {
        const { value, known, all } = sumOf(histories.map((history) => history.at(index - length)));
        return known === all ? value : null;
    });
    const kept = /** @type {{ at?: number | null }} */ (visit.kept);
    const at = (kept.at ?? length) < length ? kept.at : null;
    const drawn = chart({
        title: 'Lag over time',
        hint: 'Up to 15 minutes, since the last election in the center',
        lines: [{ name, values, isStale: values.at(-1) === null }],
        format: (/** @type {number | null} */ value) => count(value && Math.round(value)),
        least: 10,
        span: length > 1 && `${span((length - 1 - (at ?? 0)) * SAMPLE_MS)} ago`,
        times: [...values.keys()],
        at,
        look: (/** @type {number | null} */ index) => {
            kept.at = index;
            visit.draw();
        },
    });
    return h('div', { class: 'charts' }, drawn);
}

/**
 * @param {string} topic
 * @param {Details} consumer
 * @returns {HTMLElement}
 */
export function offsetSection(topic, consumer) {
    const { poll_limit_ms: limit, expiry_ms: expiry, shards = [], error } = consumer;
    if (error) return section(`Offsets in ${topic}`, null, problem(error));
    const order = 'the expired, the stuck, then the most lag';
    const more = `${SHARDS_SHOWN} of ${count(shards.length)} partitions are shown: ${order}.`;
    return section(
        `Offsets in ${topic}`,
        null,
        facts([
            ['Poll limit', span(limit)],
            ['Expires', expiry ? `after ${span(expiry)} without members or stores` : 'never'],
        ]),
        shardTable(consumer),
        shards.length > SHARDS_SHOWN && h('p', { class: 'more' }, more),
    );
}

/**
 * @param {Shard} shard
 * @returns {boolean}
 */
function isExpired({ offset, start }) {
    return offset !== null && offset < (start ?? 0);
}

/**
 * @param {Details} consumer
 * @returns {HTMLElement}
 */
function shardTable({ group, members, shards = [] }) {
    const rank = (/** @type {Shard} */ { lag }) => lag ?? Number.MAX_VALUE;
    const trouble = (/** @type {Shard} */ shard) => (isExpired(shard) ? 2 : Number(shard.stuck ?? false));
    const rows = shards
        .toSorted((one, other) => trouble(other) - trouble(one) || rank(other) - rank(one))
        .slice(0, SHARDS_SHOWN);
    const aliases = new Map(members.map(({ id, alias }) => [id, alias]));
    const named = (/** @type {Shard} */ { number, stuck }) => [
        shardLink(`${group}/${number}`),
        stuck && [' ', mark('stuck', 'warn', STUCK)],
    ];
    const committed = (/** @type {Shard} */ shard) => [
        isExpired(shard) && [mark('expired', 'bad', 'Retention has deleted the record at this offset'), ' '],
        shard.offset === null ? h('span', { class: 'dim' }, 'none') : count(shard.offset),
    ];
    /** @type {{ name: string, align?: string, cell: (shard: Shard) => unknown }[]} */
    const columns = [
        { name: 'Partition', cell: named },
        { name: 'Member', cell: ({ member }) => (member === null ? 'none' : aliases.get(member) || member) },
        { name: 'First offset', align: 'number', cell: ({ start }) => count(start) },
        { name: 'Committed', align: 'number', cell: committed },
        { name: 'End', align: 'number', cell: ({ end }) => count(end) },
        { name: 'Lag', align: 'number', cell: lagOf },
    ];
    const key = (/** @type {Shard} */ { number }) => number;
    return table({ label: 'Offsets', rows, small: false, chosen: null, key, none: 'No partitions.', columns });
}
