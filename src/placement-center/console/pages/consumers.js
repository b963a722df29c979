// @ts-check
// Consumer groups and their lag.

import { query } from '../api.js';
import { h } from '../dom.js';
import { filter } from '../form.js';
import { topic as topicLink } from '../links.js';
import { listing, searchField } from '../listing.js';
import { bar, fold, link, mark, notice, problem, prose, section } from '../parts.js';
import { sumOf } from '../sums.js';
import { table } from '../table.js';
import { to } from '../visit.js';
import { listed, plural } from '../words.js';
import { consumerUrl, lagOf } from './consumer.js';
import { importButton } from './import.js';
import { loadSubscription, programsOf, subscriptionPage } from './subscription.js';
import { headline, warningMarks, warningsOf, withCauses } from './warnings.js';

/**
 * @typedef {import('../visit.js').Visit} Visit
 * @typedef {import('./consumer.js').Consumer} Consumer
 * @typedef {{ consumers?: Consumer[], next?: string | null, error?: Error }} Consumers
 * @typedef {{ group: string, shards?: { number: number, lag: number | null }[], error?: Error }} Offsets
 * @typedef {{ all: Consumer[], chosen?: import('./subscription.js').Subscription }} Page
 * @typedef {{ name: string, topics: Consumer[] }} Row
 * @typedef {{ sort?: string, value?: (row: Row) => string | number }} Sortable
 * @typedef {Sortable & { name: string, align?: string, cell: (row: Row) => unknown }} Column
 */

const LISTED = 100;
const TOPICS_NAMED = 3;
/** The least lag that fills a bar, so that a few records look like few. */
const FULL_BAR_MIN = 1_000;
/** The lag by shard takes one request for each consumer group. */
const DETAILED_MAX = 10;
const EXTERNAL = 'Its offsets are stored without a membership';

export default {
    title: 'Consumer groups',
    ofBrokers: true,

    /**
     * @param {Visit} visit
     * @returns {Promise<Page>}
     */
    async load(visit) {
        if (visit.values.consumer) return { all: [], chosen: await loadSubscription(visit) };
        const all = await visit.all(`${visit.cluster}/consumers?limit=1000`, 'consumers');
        return { all: await withCauses(all, visit.cluster, visit) };
    },

    /**
     * @param {Page} page
     * @param {Visit} visit
     * @returns {unknown[]}
     */
    view({ all, chosen }, visit) {
        if (chosen) return subscriptionPage(chosen, visit);
        const rows = rowsOf(all);
        const [name, ...others] = columns(rows);
        const shown = [name, { name: 'Topics', cell: topicsOf }, ...others];
        return [
            remedies(all),
            filter(searchField(visit, 'name, topic or member'), importButton(visit)),
            listing(visit, {
                label: 'Consumer groups',
                rows,
                key: (row) => row.name,
                words: (row) => [row.name, ...row.topics.flatMap(searchedIn)],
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
export async function loadConsumers(visit, limit = LISTED) {
    /** @type {Consumers} */
    const page = await visit.look(`${visit.cluster}/consumers${query({ group: visit.values.group, limit })}`);
    return page.consumers ? { ...page, consumers: await withCauses(page.consumers, visit.cluster, visit) } : page;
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
 * @param {string} topic
 * @returns {HTMLElement}
 */
export function consumerSection({ consumers, next, error }, topic) {
    if (!consumers) return section('Consumer groups', null, problem(error));
    const rows = rowsOf(consumers);
    const list = table({
        label: 'Consumer groups',
        rows,
        small: false,
        chosen: null,
        key: (/** @type {Row} */ { name }) => name,
        none: 'No consumer group reads it.',
        columns: columns(rows, topic),
    });
    const more = next && h('p', { class: 'more' }, `The first ${LISTED} are shown.`);
    return section('Consumer groups', null, remedies(consumers), list, more);
}

/**
 * One row for each name, the worst warning first.
 * @param {Consumer[]} consumers
 * @returns {Row[]}
 */
function rowsOf(consumers) {
    const troubled = new Set(warningsOf(consumers).flatMap(({ affected }) => affected));
    const ordered = [...troubled, ...consumers.filter(({ warning }) => !warning)];
    return [...Map.groupBy(ordered, ({ name }) => name)].map(([name, topics]) => ({ name, topics }));
}

/**
 * @param {Consumer[]} consumers
 * @returns {HTMLElement | false}
 */
function remedies(consumers) {
    const notices = warningsOf(consumers).map((warning) =>
        notice(warning.kind, fold(headline(warning), h('p', null, prose(warning.remedy)))),
    );
    return notices.length > 0 && h('div', { class: 'attention', 'data-key': 'remedies' }, notices);
}

/**
 * @param {Consumer} consumer
 * @returns {string[]}
 */
function searchedIn({ group, members }) {
    return [group, ...members.map(({ alias }) => alias)];
}

/**
 * @param {Row} row
 * @returns {unknown}
 */
function topicsOf({ topics }) {
    if (topics.length > TOPICS_NAMED) return plural(topics.length, 'topic');
    return topics.map(({ group }, at) => [at > 0 && ', ', topicLink(group)]);
}

/**
 * @param {Row[]} rows
 * @param {string} [topic] The one whose offsets a link opens.
 * @returns {Column[]}
 */
function columns(rows, topic) {
    const known = (/** @type {Row} */ { topics }) => sumOf(topics.map(({ lag }) => lag));
    const worst = rows.reduce((most, row) => Math.max(most, known(row).value ?? 0), FULL_BAR_MIN);
    const readers = (/** @type {Row} */ { topics }) =>
        listed(programsOf(topics).map(({ name }) => name)) ||
        (topics.some(({ external }) => external) ? mark('external', '', EXTERNAL) : mark('no members', 'warn'));
    const behind = (/** @type {Row} */ row) => {
        const sum = known(row);
        return [h('p', null, lagOf(...row.topics)), sum.known === sum.all && bar((sum.value ?? 0) / worst)];
    };
    const named = (/** @type {Row} */ { name }) => link(name, to('consumers', { topic, consumer: name }));
    return [
        {
            name: 'Consumer group',
            sort: 'name',
            value: ({ name }) => name,
            cell: (row) => [named(row), warningMarks(row.topics)],
        },
        { name: 'Members', cell: readers },
        { name: 'Lag in records', align: 'number', sort: 'lag', value: (row) => known(row).value ?? -1, cell: behind },
    ];
}
