// @ts-check
// One consumer group: its lag over time, its members and its offsets.

import { path, post } from '../api.js';
import { chart } from '../chart.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { shard as shardLink } from '../links.js';
import { facts, link, mark, panel } from '../parts.js';
import { table } from '../table.js';
import { count, span } from '../words.js';

/**
 * @typedef {import('../visit.js').Visit} Visit
 * @typedef {{ lag: number | null }} Lag
 * @typedef {Lag & { id: number, alias: string, shards: number, last_poll_ms: number | null, evicted: boolean }} Member
 * @typedef {Lag & { number: number } & Record<'offset' | 'end' | 'member', number | null>} Shard
 * @typedef {Lag & { id: number, group: string, name: string, members: Member[], warning: string | null }} Consumer
 * @typedef {{ poll_limit_ms: number, expiry_ms: number | null }} Settings
 * @typedef {Consumer & Settings & { shards: Shard[], lag_history?: (number | null)[] }} Details
 */

/** @type {Record<string, string>} */
export const WARNINGS = {
    beyond_end: 'an offset beyond the end',
    abandoned: 'lag and no member',
    stalled: 'a member that does not poll',
    growing: 'growing lag',
};
export const UNKNOWN_LAG = 'A leader has not reported where its shard ends, or an offset is beyond that';
const SAMPLE_MS = 5_000;
const SHARDS_SHOWN = 20;
const TARGETS = [
    ['earliest', 'The first record'],
    ['latest', 'The end'],
    ['time', 'A time'],
    ['offset', 'An offset'],
];

/**
 * @param {{ group: string, name: string }} consumer
 * @param {Visit} visit
 * @returns {string}
 */
export function consumerUrl({ group, name }, visit) {
    return visit.cluster + path`/groups/${group}/consumers/${name}`;
}

/**
 * @param {Consumer} consumer
 * @returns {unknown}
 */
export function warningMark({ warning }) {
    return warning && mark(WARNINGS[warning] ?? warning, 'warn');
}

/**
 * @param {Details} consumer
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
export function consumerPanel(consumer, visit) {
    const { poll_limit_ms: limit, expiry_ms: expiry } = consumer;
    return panel(
        `${consumer.name} of ${consumer.group}`,
        [resetButton(consumer, visit), link('Close', visit.at({ topic: undefined, consumer: undefined }))],
        facts([
            ['Lag', [lagOf(consumer), ' ', warningMark(consumer)]],
            ['Poll limit', span(limit)],
            ['Expires', expiry ? `after ${span(expiry)} without members` : 'never'],
        ]),
        h('div', { class: 'charts' }, lagChart(consumer.lag_history ?? [], visit)),
        memberTable(consumer, visit),
        shardTable(consumer),
        consumer.shards.length > SHARDS_SHOWN &&
            h('p', { class: 'more' }, `The ${SHARDS_SHOWN} shards with the most lag are shown.`),
    );
}

/**
 * @param {Lag} row
 * @returns {unknown}
 */
function lagOf({ lag }) {
    return lag === null ? mark('unknown', '', UNKNOWN_LAG) : count(lag);
}

/**
 * @param {(number | null)[]} values
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
function lagChart(values, visit) {
    const kept = /** @type {{ at?: number | null }} */ (visit.kept);
    const at = kept.at ?? null;
    return chart({
        title: 'Lag over time',
        hint: 'Up to 15 minutes, since the last election in the center',
        lines: [{ name: 'records', values, isStale: values.at(-1) === null }],
        format: (/** @type {number | null} */ value) => count(value && Math.round(value)),
        least: 10,
        span: values.length > 1 && `${span((values.length - 1 - (at ?? 0)) * SAMPLE_MS)} ago`,
        times: [...values.keys()],
        at,
        look: (/** @type {number | null} */ index) => {
            kept.at = index;
            visit.draw();
        },
    });
}

/**
 * @param {Details} consumer
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
function memberTable(consumer, visit) {
    const evict = (/** @type {Member} */ { id }) => {
        const question = {
            title: `Evict member ${id}?`,
            text: 'The others repeat what it has not committed. It joins again when it polls.',
            confirm: 'Evict member',
            run: () => post(`${consumerUrl(consumer, visit)}/evict`, { member: id }),
        };
        return acting(visit)('Evict', question, 'Its shards move when its lease has expired.', {});
    };
    /** @type {{ name: string, align?: string, cell: (member: Member) => unknown }[]} */
    const columns = [
        { name: 'Member', cell: ({ id, alias }) => [h('b', null, id), ` ${alias}`] },
        { name: 'Shards', align: 'number', cell: ({ shards }) => count(shards) },
        { name: 'Lag', align: 'number', cell: lagOf },
        { name: 'Since last poll', align: 'number', cell: (member) => span(member.last_poll_ms) },
        { name: 'Actions', cell: (member) => (member.evicted ? mark('evicted', 'warn') : evict(member)) },
    ];
    const key = (/** @type {Member} */ { id }) => id;
    const none = 'It has no members.';
    return table({ label: 'Members', rows: consumer.members, small: false, chosen: null, key, none, columns });
}

/**
 * @param {Details} consumer
 * @returns {HTMLElement}
 */
function shardTable({ group, shards }) {
    const rank = (/** @type {Shard} */ { lag }) => lag ?? Number.MAX_VALUE;
    const rows = [...shards].sort((one, other) => rank(other) - rank(one)).slice(0, SHARDS_SHOWN);
    /** @type {{ name: string, align?: string, cell: (shard: Shard) => unknown }[]} */
    const columns = [
        { name: 'Shard', cell: ({ number }) => shardLink(`${group}/${number}`) },
        { name: 'Offset', align: 'number', cell: ({ offset }) => count(offset) },
        { name: 'End', align: 'number', cell: ({ end }) => count(end) },
        { name: 'Lag', align: 'number', cell: lagOf },
        { name: 'Member', align: 'number', cell: ({ member }) => member ?? '–' },
    ];
    const key = (/** @type {Shard} */ { number }) => number;
    return table({ label: 'Offsets', rows, small: false, chosen: null, key, none: '', columns });
}

/**
 * @param {Details} consumer
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
function resetButton(consumer, visit) {
    const question = {
        title: `Reset the offsets of ${consumer.name}?`,
        text: 'Its members skip or repeat records, and go on from there.',
        fields: [
            { name: 'target', label: 'Move to', options: TARGETS },
            { name: 'time', label: 'Local time', kind: 'datetime-local' },
            { name: 'offset', label: 'Offset', kind: 'number', min: 0 },
            { name: 'shard', label: 'Only this shard', kind: 'number', min: 0, placeholder: 'all' },
        ],
        confirm: 'Reset offsets',
        danger: true,
        run: async (/** @type {Record<string, string>} */ { target, time, offset, shard }) => {
            if (Boolean(time) !== (target === 'time') || Boolean(offset) !== (target === 'offset')) {
                throw new Error('Fill in the time or the offset if you move to it, and only then.');
            }
            const to = { time: { time_ms: Date.parse(time) }, offset: { offset: Number(offset) } }[target] ?? target;
            return post(`${consumerUrl(consumer, visit)}/reset`, { to, shard: shard ? Number(shard) : null });
        },
    };
    return acting(visit)('Reset', question, 'The offsets are reset.', {});
}
