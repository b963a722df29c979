// @ts-check
// The load that brokers report: a heat map by resource, the hottest shards, and the settings of load balancing.

import { change } from '../api.js';
import { chart } from '../chart.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { number } from '../form.js';
import * as history from '../history.js';
import { broker, shard } from '../links.js';
import { part, pager } from '../pager.js';
import { facts, mark, notice, section, sentence } from '../parts.js';
import { table } from '../table.js';
import { RESOURCES, heat, percent, shownResources } from '../utilization.js';
import { plain, span } from '../words.js';

/**
 * @typedef {import('../visit.js').Visit} Visit
 * @typedef {import('../utilization.js').Resources} Resources
 * @typedef {object} NodeLoad
 * @property {number} node
 * @property {string} rack
 * @property {'fresh' | 'warming_up' | 'stale' | 'missing'} reports
 * @property {'none' | 'low' | 'high'} watermark
 * @property {Resources} capacity
 * @property {Resources} used
 * @typedef {{ shard: string, leader: number | null, load: Resources, permille: number, too_hot: boolean }} HotShard
 * @typedef {{ enabled: boolean } & Record<(typeof SETTINGS)[number]['key'], number>} Settings
 * @typedef {object} Load
 * @property {string | null} waiting
 * @property {string[]} left_out
 * @property {number} peak_permille
 * @property {number} lower_bound_permille
 * @property {NodeLoad[]} nodes
 * @property {HotShard[]} hottest
 * @property {Settings} settings
 */

const SETTINGS = /** @type {const} */ ([
    { key: 'low_watermark_percent', name: 'Low disk watermark (%)' },
    { key: 'high_watermark_percent', name: 'High disk watermark (%)' },
    { key: 'tolerance_percent', name: 'Tolerance above the lower bound (%)' },
    { key: 'cooldown_ms', name: 'Cooldown per partition (ms)' },
]);

const SWITCH = [
    ['on', 'on'],
    ['off', 'off'],
];

export default {
    title: 'Load',
    ofBrokers: true,
    every: 2_000,

    /**
     * @param {Visit} visit
     * @returns {Promise<Load>}
     */
    load(visit) {
        history.refresh().then(() => visit.draw());
        return /** @type {Promise<Load>} */ (visit.get(`${visit.cluster}/load`));
    },

    /**
     * @param {Load} load
     * @param {Visit} visit
     * @returns {unknown[]}
     */
    view(load, visit) {
        const { settings } = load;
        const { rows, next } = part(visit, load.nodes);
        const edit = acting(visit)('Edit', editing(settings, visit), 'The load settings were changed.');
        const values = SETTINGS.map(({ key, name }) => [name, settings[key]]);
        return [
            summary(load),
            peak(load, visit),
            section('Brokers by resource', null, heatMap(rows), pager(visit, next)),
            section('Hottest partitions', null, hottest(load.hottest)),
            section('Settings', edit, facts([['Balancing by load', settings.enabled ? 'on' : 'off'], ...values])),
        ];
    },
};

/**
 * @param {Load} load
 * @returns {HTMLElement}
 */
function summary({ nodes, waiting, left_out: leftOut, peak_permille: peak, lower_bound_permille: bound }) {
    if (nodes.every(({ reports }) => reports === 'missing')) {
        return notice('', 'No broker reports its load, so partitions are balanced by count.');
    }
    if (waiting) return notice('warn', h('p', null, 'Load balancing is waiting: ', sentence(waiting)));
    if (nodes.every(({ capacity }) => RESOURCES.every(({ key }) => !capacity[key]))) {
        return notice('', 'No broker reports a capacity, so utilization is unknown.');
    }
    const figures = `Highest utilization ${percent(peak)}, lower bound ${percent(bound)}`;
    const reasons = sentence(leftOut.join('; '));
    if (leftOut.length > 0) return notice('warn', h('p', null, `${figures}. Left out of load balancing: `, reasons));
    return h('p', { class: 'summary' }, figures);
}

/**
 * @param {Load} load
 * @param {Visit} visit
 * @returns {HTMLElement | null}
 */
function peak(load, visit) {
    const { times, values } = history.peakLoad(visit.values.cluster);
    const known = values.filter((value) => value !== null);
    if (known.length === 0) return null;
    const highest = Math.max(load.peak_permille, ...known);
    const kept = /** @type {{ at?: number | null }} */ (visit.kept);
    return chart({
        title: `Peak load of the last hour: ${percent(highest)}`,
        hint: 'The highest utilization of any resource on any broker',
        lines: [{ name: 'busiest broker', values, isStale: values.at(-1) === null }],
        format: (/** @type {number | null} */ value) => (value === null ? '–' : percent(value)),
        least: 1000,
        span: `${span(performance.now() - times[kept.at ?? 0])} ago`,
        times,
        at: kept.at ?? null,
        look: (/** @type {number | null} */ index) => {
            kept.at = index;
            visit.draw();
        },
    });
}

/**
 * @param {NodeLoad[]} nodes
 * @returns {HTMLElement}
 */
function heatMap(nodes) {
    const state = (/** @type {NodeLoad} */ { reports, watermark }) => [
        mark(plain(reports), reports === 'fresh' ? 'good' : 'warn'),
        watermark !== 'none' && [' ', mark(`above ${watermark} watermark`, watermark === 'high' ? 'bad' : 'warn')],
    ];
    const resources = shownResources(nodes.flatMap(({ capacity, used }) => [capacity, used])).map((resource) => ({
        name: resource.name,
        align: 'number',
        cell: (/** @type {NodeLoad} */ node) =>
            ['missing', 'stale'].includes(node.reports) ? '–' : heat(resource, node.used, node.capacity),
    }));
    return table({
        label: 'Utilization of each broker',
        rows: nodes,
        small: false,
        chosen: null,
        key: (/** @type {NodeLoad} */ { node }) => node,
        none: 'No broker load has been reported.',
        columns: [
            { name: 'Broker', cell: (/** @type {NodeLoad} */ { node }) => broker(node) },
            { name: 'Rack', cell: (/** @type {NodeLoad} */ { rack }) => rack || '–' },
            { name: 'Reports', cell: state },
            ...resources,
        ],
    });
}

/**
 * @param {HotShard[]} shards
 * @returns {HTMLElement}
 */
function hottest(shards) {
    const name = (/** @type {HotShard} */ hot) => [
        shard(hot.shard),
        hot.too_hot && [' ', mark('too hot for any broker', 'bad')],
    ];
    const resources = shownResources(shards.map(({ load }) => load)).map(({ key, name: title, format }) => ({
        name: title,
        align: 'number',
        cell: (/** @type {HotShard} */ { load }) => format(load[key]),
    }));
    return table({
        label: 'Hottest partitions',
        rows: shards,
        small: false,
        chosen: null,
        key: (/** @type {HotShard} */ hot) => hot.shard,
        none: 'No partition load has been reported.',
        columns: [
            { name: 'Partition', cell: name },
            { name: 'Leader', cell: (/** @type {HotShard} */ hot) => (hot.leader ? broker(hot.leader) : '–') },
            { name: 'Utilization', align: 'number', cell: (/** @type {HotShard} */ hot) => percent(hot.permille) },
            ...resources,
        ],
    });
}

/**
 * @param {Settings} settings
 * @param {Visit} visit
 * @returns {object}
 */
function editing(settings, visit) {
    const enabled = { name: 'enabled', label: 'Balancing by load', value: settings.enabled ? 'on' : 'off' };
    return {
        title: 'Edit the load settings',
        text: 'A broker above the low watermark gets no new replicas; above the high one, replicas move away.',
        fields: [
            { ...enabled, options: SWITCH },
            ...SETTINGS.map(({ key, name }) => number(key, name, settings[key], { min: 0 })),
        ],
        confirm: 'Save',
        run: (/** @type {unknown} */ _, /** @type {Record<string, string>} */ edited) => {
            const typed = Object.entries(edited).map(([key, text]) => [
                key,
                key === 'enabled' ? text === 'on' : Number(text),
            ]);
            if (typed.length === 0) return undefined;
            return change('PATCH', `${visit.cluster}/load/settings`, Object.fromEntries(typed));
        },
    };
}
