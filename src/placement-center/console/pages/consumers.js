// @ts-check
// Consumer groups and their lag.

import { query } from '../api.js';
import { h } from '../dom.js';
import { filter } from '../form.js';
import { listing, searchField } from '../listing.js';
import { bar, link, mark, problem, section } from '../parts.js';
import { table } from '../table.js';
import { to } from '../visit.js';
import { count, listed } from '../words.js';
import { UNKNOWN_LAG, consumerPanel, consumerUrl, warningMark } from './consumer.js';

/**
 * @typedef {import('../visit.js').Visit} Visit
 * @typedef {import('./consumer.js').Consumer} Consumer
 * @typedef {{ consumers?: Consumer[], next?: string | null, error?: Error }} Consumers
 * @typedef {{ group: string, shards?: { number: number, lag: number | null }[], error?: Error }} Offsets
 * @typedef {{ all: Consumer[], chosen?: import('./consumer.js').Details & { error?: Error } }} Page
 */

const LISTED = 100;
/** The lag by shard takes one request for each consumer group. */
const DETAILED_MAX = 10;

export default {
    title: 'Consumer groups',
    ofBrokers: true,

    /**
     * @param {Visit} visit
     * @returns {Promise<Page>}
     */
    async load(visit) {
        const { topic: group, consumer: name } = visit.values;
        return {
            all: await visit.all(`${visit.cluster}/consumers?limit=1000`, 'consumers'),
            chosen: name && (await visit.look(consumerUrl({ group, name }, visit))),
        };
    },

    /**
     * @param {Page} page
     * @param {Visit} visit
     * @returns {unknown[]}
     */
    view({ all, chosen }, visit) {
        const topic = (/** @type {Consumer} */ { group }) => link(group, to('groups', { group }));
        const [name, ...others] = columns(all);
        const shown = [name, { name: 'Topic', cell: topic }, ...others];
        return [
            chosen && (chosen.error ? problem(chosen.error) : consumerPanel(chosen, visit)),
            filter(searchField(visit, 'name, topic or member')),
            listing(visit, {
                label: 'Consumer groups',
                rows: [...all.filter(({ warning }) => warning), ...all.filter(({ warning }) => !warning)],
                key: ({ id }) => id,
                chosen: ({ id }) => id === chosen?.id,
                words: (row) => [row.name, row.group, ...row.members.map(({ alias }) => alias)],
                none: 'No consumer group reads from this cluster. See docs/guides/consumer-groups.md.',
                columns: shown,
            }),
        ];
    },
};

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
    const urls = wanted.map((consumer) => consumerUrl(consumer, visit));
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
    const list = table({
        label: 'Consumer groups',
        rows: consumers,
        small: false,
        chosen: null,
        key: (/** @type {Consumer} */ { name }) => name,
        none: 'No consumer group reads it.',
        columns: columns(consumers),
    });
    return section('Consumer groups', null, list, next && h('p', { class: 'more' }, `The first ${LISTED} are shown.`));
}

/**
 * @param {Consumer[]} consumers
 * @returns {{ name: string, align?: string, cell: (row: Consumer) => unknown }[]}
 */
function columns(consumers) {
    const worst = Math.max(1, ...consumers.map(({ lag }) => lag ?? 0));
    const readers = (/** @type {Consumer} */ { members }) =>
        listed(members.map(({ id, alias }) => alias || id)) || mark('no members', 'warn');
    const behind = (/** @type {Consumer} */ { lag }) =>
        lag === null ? mark('unknown', '', UNKNOWN_LAG) : [h('p', null, count(lag)), bar(lag / worst)];
    const named = (/** @type {Consumer} */ { group, name }) =>
        link(name, to('consumers', { topic: group, consumer: name }));
    return [
        { name: 'Consumer group', cell: (row) => [named(row), ' ', warningMark(row)] },
        { name: 'Members', cell: readers },
        { name: 'Lag in records', align: 'number', cell: behind },
    ];
}
