// @ts-check
// The page of a consumer group across its topics.

import { query } from '../api.js';
import { h } from '../dom.js';
import { topic as topicLink } from '../links.js';
import { pager, part } from '../pager.js';
import { facts, link, mark, notice, panel, prose, section } from '../parts.js';
import { sumOf } from '../sums.js';
import { table } from '../table.js';
import { count, listed, plural, span } from '../words.js';
import { consumerUrl, lagChart, lagOf, offsetSection } from './consumer.js';
import { deleteButton, evictButton, resetButton } from './interventions.js';
import { warningMarks, warningsOf, withCauses } from './warnings.js';

/**
 * @typedef {import('../visit.js').Visit} Visit
 * @typedef {import('./consumer.js').Consumer} Consumer
 * @typedef {import('./consumer.js').Details} Details
 * @typedef {import('./consumer.js').Member & { consumer: Consumer }} Membership
 * @typedef {{ key: string, name: string, memberships: Membership[] }} Program
 * @typedef {{ name: string, topics: Consumer[], chosen?: string, details: Map<string, Details> }} Subscription
 */

/** The lag's history takes one request for each topic. */
const CHARTED_MAX = 10;
/** Each of those requests also returns all partitions. */
const CHARTED_PARTITIONS_MAX = 2_000;
const LOST = 'Records that were deleted before they were committed, since the last election in the center';

/**
 * @param {Visit} visit
 * @returns {Promise<Subscription>}
 */
export async function loadSubscription(visit) {
    const { consumer: name, topic } = visit.values;
    const all = await visit.all(`${visit.cluster}/consumers${query({ name, limit: 1_000 })}`, 'consumers');
    const topics = await withCauses(all, visit.cluster, visit);
    topics.sort((one, other) => one.group.localeCompare(other.group, 'en', { numeric: true }));
    const stuck = warningsOf(topics).find(({ code }) => code === 'stuck')?.affected[0];
    const chosen = topic ?? (topics.length === 1 ? topics[0] : stuck)?.group;
    const held = sumOf(topics.flatMap(({ members }) => members.map(({ shards }) => shards))).value ?? 0;
    const isSmall = topics.length <= CHARTED_MAX && held <= CHARTED_PARTITIONS_MAX;
    const wanted = topics.filter(({ group }) => isSmall || group === chosen);
    const requests = wanted.map((consumer) => visit.look(consumerUrl(consumer, visit)));
    const details = /** @type {Details[]} */ (await Promise.all(requests));
    return { name, topics, chosen, details: new Map(wanted.map(({ group }, at) => [group, details[at]])) };
}

/**
 * The members of a consumer group in all its topics. Those with one alias are one program.
 * @param {Consumer[]} topics
 * @returns {Program[]}
 */
export function programsOf(topics) {
    const all = topics.flatMap((consumer) => consumer.members.map((member) => ({ ...member, consumer })));
    const byAlias = Map.groupBy(all, ({ id, alias, consumer }) => (alias ? `alias ${alias}` : `${consumer.id}/${id}`));
    return [...byAlias].map(([key, memberships]) => {
        const [{ id, alias }] = memberships;
        return { key, name: alias || `member ${id}`, memberships };
    });
}

/**
 * @param {Subscription} subscription
 * @param {Visit} visit
 * @returns {unknown[]}
 */
export function subscriptionPage({ name, topics, chosen, details }, visit) {
    const close = link('Close', visit.at({ topic: undefined, consumer: undefined, after: undefined }));
    if (topics.length === 0) return [panel(name, close, notice('warn', 'No consumer group has this name.'))];
    const programs = programsOf(topics);
    const lost = sumOf(topics.map(({ expired_records: records }) => records)).value;
    const charted = [...details.values()];
    const line = charted.length > 1 ? `records in ${plural(charted.length, 'topic')}` : `records in ${chosen}`;
    const offsets = details.get(chosen ?? '');
    const isExternal = topics.some(({ external }) => external);
    return [
        panel(
            name,
            [resetButton(topics, visit), deleteButton(topics, visit), close],
            warningsOf(topics).map(({ kind, words, remedy, affected }) => {
                const where = `${name} has ${words} in ${listed(affected.map(({ group }) => group))}.`;
                return notice(kind, h('div', null, h('p', null, h('b', null, where)), h('p', null, prose(remedy))));
            }),
            facts([
                ['Lag in records', lagOf(...topics)],
                ['Topics', count(topics.length)],
                ['Members', count(programs.length)],
                lost && ['Deleted unread', mark(`about ${plural(lost, 'record')}`, 'bad', LOST)],
            ]),
            charted.length > 0 && lagChart(charted, line, visit),
        ),
        chosen && offsets && offsetSection(chosen, offsets),
        chosen && !offsets && notice('warn', `${name} does not read ${chosen}.`),
        programSection(programs, isExternal, visit),
        topicSection(topics, chosen, visit),
    ];
}

/**
 * @param {Consumer[]} topics
 * @param {string | undefined} chosen
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
function topicSection(topics, chosen, visit) {
    const troubled = new Set(warningsOf(topics).flatMap(({ affected }) => affected));
    const { rows, next } = part(visit, [...troubled, ...topics.filter(({ warning }) => !warning)]);
    const named = (/** @type {Consumer} */ row) => [topicLink(row.group), warningMarks([row])];
    // The offsets open at the top of the page.
    const offsets = (/** @type {Consumer} */ { group }) =>
        h('a', { href: visit.at({ topic: group }), onclick: () => scrollTo(0, 0) }, 'Offsets');
    /** @type {({ name: string, align?: string, cell: (row: Consumer) => unknown } | false)[]} */
    const columns = [
        { name: 'Topic', cell: named },
        { name: 'Members', align: 'number', cell: (row) => count(programsOf([row]).length) },
        { name: 'Lag', align: 'number', cell: lagOf },
        topics.some((row) => row.expired_records) && {
            name: 'Deleted unread',
            align: 'number',
            cell: (row) => count(row.expired_records),
        },
        topics.length > 1 && { name: '', align: 'tools', cell: offsets },
    ];
    const list = table({
        label: 'Topics',
        rows,
        small: false,
        chosen: (/** @type {Consumer} */ { group }) => topics.length > 1 && group === chosen,
        key: (/** @type {Consumer} */ { group }) => group,
        none: '',
        columns: columns.filter(Boolean),
    });
    return section('Topics', null, list, pager(visit, next));
}

/**
 * @param {Program[]} programs
 * @param {boolean} isExternal Whether its offsets are stored without a membership.
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
function programSection(programs, isExternal, visit) {
    const topics = (/** @type {Program} */ { memberships }) => {
        const names = [...new Set(memberships.map(({ consumer }) => consumer.group))];
        return names.length > 3 ? plural(names.length, 'topic') : listed(names);
    };
    const held = (/** @type {Program} */ { memberships }) => sumOf(memberships.map(({ shards }) => shards)).value;
    const action = (/** @type {Program} */ program) =>
        program.memberships.every(({ evicted }) => evicted) ? mark('evicted', 'warn') : evictButton(program, visit);
    /** @type {{ name: string, align?: string, cell: (program: Program) => unknown }[]} */
    const columns = [
        { name: 'Member', cell: ({ name }) => h('b', { class: 'below' }, name) },
        { name: 'Topics', cell: topics },
        { name: 'Partitions', align: 'number', cell: (program) => count(held(program)) },
        { name: 'Lag', align: 'number', cell: ({ memberships }) => lagOf(...memberships) },
        { name: 'Since last poll', align: 'number', cell: (program) => span(sinceLastPoll(program)) },
        { name: '', align: 'tools', cell: action },
    ];
    const key = (/** @type {Program} */ program) => program.key;
    const none = isExternal ? 'Its offsets are stored without a membership.' : 'It has no members.';
    const list = table({ label: 'Members', rows: programs, small: false, chosen: null, key, none, columns });
    return section('Members', null, list);
}

/**
 * The longest time in any topic; null if the program does not report its polls.
 * @param {Program} program
 * @returns {number | null}
 */
function sinceLastPoll({ memberships }) {
    const known = memberships.map((member) => member.last_poll_ms).filter((ms) => ms !== null);
    return known.length > 0 ? Math.max(...known) : null;
}
