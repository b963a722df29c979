// @ts-check
// The utilization of brokers by resource: the heat map, and the predicted effect of a plan.

import { h } from './dom.js';
import { broker, shard } from './links.js';
import { notice } from './parts.js';
import { table } from './table.js';
import { bytes, count } from './words.js';

/**
 * @typedef {string} Resource
 * @typedef {Record<Resource, number>} Resources
 * @typedef {{ node: number | null, capacity: Resources, before: Resources, after: Resources }} NodeEffect
 * @typedef {object} Effect
 * @property {number} before_permille
 * @property {number} after_permille
 * @property {number} lower_bound_permille
 * @property {number} bytes_moved
 * @property {string[]} too_hot
 * @property {NodeEffect[]} nodes
 */

const MILLICORES_PER_CORE = 1000;

/** @type {{ key: Resource, name: string, format: (value: number) => string, optional?: boolean }[]} */
export const RESOURCES = [
    { key: 'disk', name: 'Disk', format: bytes },
    { key: 'bytes_in', name: 'Network in', format: (value) => `${bytes(value)}/s` },
    { key: 'bytes_out', name: 'Network out', format: (value) => `${bytes(value)}/s` },
    { key: 'requests', name: 'Requests', format: (value) => `${count(Math.round(value))}/s` },
    { key: 'cpu', name: 'CPU', format: (value) => `${value / MILLICORES_PER_CORE} cores`, optional: true },
    { key: 'memory', name: 'Memory', format: bytes, optional: true },
];

/**
 * The resources that some broker reports. A column of zeros would pass for a measurement.
 * @param {Resources[]} amounts
 * @returns {typeof RESOURCES}
 */
export function shownResources(amounts) {
    const reported = RESOURCES.filter(({ key }) => amounts.some((amount) => amount[key] > 0));
    return reported.length > 0 ? reported : RESOURCES.filter(({ optional }) => !optional);
}

/** Shades of the heat map above idle; see load.css. */
const SHADES = 5;

/**
 * @param {number} permille
 * @returns {string}
 */
export function percent(permille) {
    return `${(permille / 10).toFixed(0)} %`;
}

/**
 * @param {number} share
 * @returns {string}
 */
export function heatClass(share) {
    return `heat-${Math.min(Math.round(share * SHADES), SHADES)}`;
}

/**
 * One cell of a heat map. Without a capacity there is no utilization, so it shows only the amount.
 * @param {(typeof RESOURCES)[number]} resource
 * @param {Resources} used
 * @param {Resources} capacity
 * @returns {HTMLElement}
 */
export function heat({ key, format }, used, capacity) {
    const amount = format(used[key]);
    if (!capacity[key]) return h('span', { class: 'heat dim', title: 'No capacity reported' }, amount);
    const share = used[key] / capacity[key];
    const title = `${amount} of ${format(capacity[key])}`;
    return h('span', { class: `heat ${heatClass(share)}`, title }, percent(share * 1000));
}

/**
 * The load before and after a plan or a simulated event; nothing if the brokers report none.
 * @param {Effect | null | undefined} effect
 * @returns {unknown[]}
 */
export function loadEffect(effect) {
    if (!effect) return [];
    const { before_permille: before, after_permille: after, lower_bound_permille: bound, nodes } = effect;
    const measured = RESOURCES.filter(({ key }) => nodes.some(({ capacity }) => capacity[key] > 0));
    const columns = measured.map((resource) => ({
        name: resource.name,
        align: 'number',
        cell: (/** @type {NodeEffect} */ { before: now, after: then, capacity }) =>
            h('span', { class: 'heat-change' }, heat(resource, now, capacity), '→', heat(resource, then, capacity)),
    }));
    const name = (/** @type {NodeEffect} */ { node }) => (node === null ? 'New broker' : broker(node));
    const copied = bytes(effect.bytes_moved);
    const summary = `The highest utilization goes from ${percent(before)} to ${percent(after)}`;
    return [
        h('p', null, `${summary}; the lower bound is ${percent(bound)}. Data to copy: ${copied}.`),
        effect.too_hot.map((hot) => notice('warn', h('p', null, shard(hot), ' is too hot for any broker.'))),
        table({
            label: 'Utilization before and after',
            rows: nodes,
            small: false,
            chosen: null,
            key: (/** @type {NodeEffect} */ row) => row.node ?? `new ${nodes.indexOf(row)}`,
            none: 'No brokers.',
            columns: [{ name: 'Broker', cell: name }, ...columns],
        }),
    ];
}
