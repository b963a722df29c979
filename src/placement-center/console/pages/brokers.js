// The brokers of a cluster: how they stand, and what they carry.

import { choose } from '../detail.js';
import { h } from '../dom.js';
import { choice, filter } from '../form.js';
import { listing, searchField } from '../listing.js';
import { isDown } from '../problems.js';
import { loadUsage } from '../usage.js';
import { percent } from '../utilization.js';
import { count, plural, span } from '../words.js';
import { KINDS, about, called, marks } from './broker.js';

const WORST_FIRST = ['bad', 'warn', 'busy', 'good'];

export default {
    title: 'Brokers',
    ofBrokers: true,
    every: 2_000,

    async load(visit) {
        const [nodes, { peaks }] = await Promise.all([visit.brokers(), loadUsage(visit, 0)]);
        return nodes.map((node) => ({ ...node, peak: isDown(node) ? undefined : peaks.get(node.id) }));
    },

    view(nodes, visit) {
        if (nodes.length === 0) return h('p', { class: 'none' }, 'No broker of this cluster has registered.');
        const chosen = nodes.find((node) => String(node.id) === visit.values.node);
        const { rack = '' } = visit.values;
        const options = [['', 'all'], ...racks(nodes).flatMap(([name]) => (name ? [[name, name]] : []))];
        return [
            h('p', { class: 'summary', 'data-key': 'summary' }, summary(nodes)),
            chosen && about(chosen, visit),
            filter(
                searchField(visit, 'name, state, label …'),
                choice('Rack', options, rack, (value) => visit.filter({ rack: value })),
            ),
            listing(visit, {
                label: 'Brokers',
                rows: nodes.filter(({ labels }) => !rack || labels.rack === rack),
                key: ({ id }) => id,
                none: 'No brokers in this rack.',
                chosen: (node) => node === chosen,
                words,
                columns: columns(visit),
            }),
        ];
    },
};

function utilization({ peak }) {
    return peak ? [h('span', { class: 'dim' }, `${peak.name} `), percent(peak.permille)] : '–';
}

export function summary(nodes) {
    const states = Map.groupBy(nodes, (node) => (node.isLastKnown ? `last known as ${node.status}` : node.status));
    const words = [...states].map(([state, inside]) => `${count(inside.length)} ${state}`);
    return `${plural(nodes.length, 'broker')} in ${plural(racks(nodes).length, 'rack')}: ${words.join(', ')}`;
}

export function racks(nodes) {
    return [...Map.groupBy(nodes, (node) => node.labels.rack)].sort(([one], [other]) =>
        one.localeCompare(other, 'en', { numeric: true }),
    );
}

export function words(node) {
    const { others, ...location } = node.labels;
    const labels = Object.entries({ ...location, ...others }).map(([name, value]) => value && `${name}=${value}`);
    const states = marks(node).map((mark) => mark?.textContent);
    return [`broker ${node.id}`, node.alias, ...node.addresses, ...labels, ...states];
}

/** Brokers that are down come first, and then the worst mark counts. An observer is not meant to serve. */
function rank(node) {
    const shown = marks(node).filter(Boolean);
    const worst = WORST_FIRST.findIndex((kind) => shown.some((mark) => mark.classList.contains(kind)));
    return isDown(node) && !node.hidden ? worst : WORST_FIRST.length + worst;
}

function columns(visit) {
    const name = (node) => [
        choose(visit, 'node', String(node.id), called(node)),
        node.alias && !node.alias.endsWith(` #${node.id}`) && h('span', { class: 'dim' }, ` #${node.id}`),
    ];
    const counted = (title, sort) => {
        const value = (node) => node[sort];
        return { name: title, align: 'number', sort, value, cell: (node) => count(value(node)) };
    };
    const silence = (node) => node.last_contact_ms ?? Number.MAX_VALUE;
    return [
        { name: 'Broker', sort: 'broker', value: ({ id }) => id, cell: name },
        { name: 'State', sort: 'problem', value: rank, cell: (node) => h('span', { class: 'marks' }, marks(node)) },
        { name: 'Rack', sort: 'rack', value: ({ labels }) => labels.rack, cell: ({ labels }) => labels.rack || '–' },
        counted('Leaders', 'leaders'),
        counted('Replicas', 'replicas'),
        { name: 'Last heartbeat', align: 'number', sort: 'heartbeat', value: silence, cell: heartbeat },
        { name: 'Load', align: 'number', sort: 'load', value: ({ peak }) => peak?.permille ?? -1, cell: utilization },
        { name: 'Address', cell: ({ addresses }) => addresses[0] ?? '–' },
    ];
}

/** Late is what the center finds late, by the configured lease. */
function heartbeat({ status, last_contact_ms: ms, isLastKnown }) {
    if (isLastKnown) return 'unknown';
    return h('span', { class: KINDS[status] === 'bad' && 'late' }, ms === null ? 'none' : `${span(ms)} ago`);
}
