// @ts-check
// Consumer groups and their lag.

import { path, query } from '../api.js';
import { h } from '../dom.js';
import { bar, mark, problem, section } from '../parts.js';
import { table } from '../table.js';
import { count, listed } from '../words.js';

/**
 * @typedef {import('../visit.js').Visit} Visit
 * @typedef {{ group: string, name: string, members: { id: number, alias: string }[], lag: number | null }} Consumer
 * @typedef {{ consumers?: Consumer[], next?: string | null, error?: Error }} Consumers
 * @typedef {{ group: string, shards?: { number: number, lag: number | null }[], error?: Error }} Offsets
 */

const LISTED = 100;
/** The lag by shard takes one request for each consumer group. */
const DETAILED_MAX = 10;

/**
 * @param {Visit} visit
 * @param {number} [limit]
 * @returns {Promise<Consumers>}
 */
export function loadConsumers(visit, limit = LISTED) {
    return visit.look(`${visit.cluster}/consumers${query({ group: visit.values.group, limit })}`);
}

/**
 * The lag of the slowest consumer group, by shard name; null if one is unknown. Empty unless all can be asked.
 * @param {Visit} visit
 * @param {string[]} groups
 * @returns {Promise<Map<string, number | null>>}
 */
export async function loadLags(visit, groups) {
    const lags = new Map();
    const { consumers = [], next } = await loadConsumers(visit, DETAILED_MAX);
    const wanted = next ? [] : consumers.filter(({ group }) => groups.includes(group));
    const urls = wanted.map(({ group, name }) => visit.cluster + path`/groups/${group}/consumers/${name}`);
    const all = /** @type {Offsets[]} */ (await Promise.all(urls.map((url) => visit.look(url))));
    if (all.some(({ error }) => error)) return lags;
    for (const { group, shards = [] } of all) {
        for (const { number, lag } of shards) {
            const worst = lags.get(`${group}/${number}`);
            lags.set(`${group}/${number}`, lag === null || worst === null ? null : Math.max(lag, worst ?? 0));
        }
    }
    return lags;
}

/**
 * @param {Consumers} response
 * @returns {HTMLElement}
 */
export function consumerSection({ consumers, next, error }) {
    if (!consumers) return section('Consumer groups', null, problem(error));
    const worst = Math.max(1, ...consumers.map(({ lag }) => lag ?? 0));
    const readers = (/** @type {Consumer} */ { members }) =>
        listed(members.map(({ id, alias }) => alias || id)) || mark('no members', 'warn');
    const behind = (/** @type {Consumer} */ { lag }) =>
        lag === null
            ? mark('unknown', '', 'Not every leader has reported where its shard ends')
            : [h('p', null, count(lag)), bar(lag / worst)];
    const list = table({
        label: 'Consumer groups',
        rows: consumers,
        small: false,
        chosen: null,
        key: (/** @type {Consumer} */ { name }) => name,
        none: 'No consumer group reads it.',
        columns: [
            { name: 'Consumer group', cell: (/** @type {Consumer} */ { name }) => h('b', null, name) },
            { name: 'Members', cell: readers },
            { name: 'Lag in records', align: 'number', cell: behind },
        ],
    });
    return section('Consumer groups', null, list, next && h('p', { class: 'more' }, `The first ${LISTED} are shown.`));
}
