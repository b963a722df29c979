// The brokers of a cluster, rack by rack: how they stand, and what they carry.

import { h } from '../dom.js';
import { part, pager } from '../pager.js';
import { bar } from '../parts.js';
import { count, plural, span } from '../words.js';
import { KINDS, about, called, marks } from './broker.js';

/** Brokers that are silent for longer are worth a word. */
const SILENT_MS = 3_000;

export default {
    title: 'Brokers',
    ofBrokers: true,
    every: 2_000,

    async load(visit) {
        const { nodes } = await visit.get(`${visit.cluster}/nodes`);
        return nodes;
    },

    view(nodes, visit) {
        if (nodes.length === 0) return h('p', { class: 'none' }, 'No broker of this cluster has registered.');
        const chosen = nodes.find((node) => String(node.id) === visit.values.node);
        const most = (read) => Math.max(1, ...nodes.map(read));
        const scale = { replicas: most((node) => node.replicas), leaders: most((node) => node.leaders) };
        const { rows, next } = part(
            visit,
            racks(nodes).flatMap(([, inside]) => inside),
        );
        const rack = ([name, inside]) => {
            const title = name ? `Rack ${name}` : 'No rack';
            const tiles = inside.map((node) => tile(node, scale, node === chosen, visit));
            const properties = { class: 'rack', 'data-key': `rack ${name}`, 'aria-label': title };
            return h('section', properties, h('h2', null, title), tiles);
        };
        return [
            h('p', { class: 'summary', 'data-key': 'summary' }, summary(nodes)),
            chosen && about(chosen, visit),
            h('div', { class: 'racks', 'data-key': 'racks' }, racks(rows).map(rack)),
            pager(visit, next),
        ];
    },
};

function summary(nodes) {
    const states = Map.groupBy(nodes, (node) => node.status);
    const words = [...states].map(([state, inside]) => `${count(inside.length)} ${state}`);
    return `${plural(nodes.length, 'broker')} in ${plural(racks(nodes).length, 'rack')}: ${words.join(', ')}`;
}

function racks(nodes) {
    return [...Map.groupBy(nodes, (node) => node.labels.rack)].sort(([one], [other]) =>
        one.localeCompare(other, 'en', { numeric: true }),
    );
}

function tile(node, scale, chosen, visit) {
    const line = (name, value, most, kind) =>
        h('span', { class: 'load' }, h('span', null, name), bar(value / most, kind), h('b', null, count(value)));
    const silent = node.last_contact_ms > SILENT_MS;
    const properties = {
        href: visit.at({ node: chosen ? undefined : String(node.id) }),
        class: `tile ${KINDS[node.status]}`,
        'data-key': `node ${node.id}`,
        'aria-current': chosen && 'true',
    };
    return h(
        'a',
        properties,
        h('span', { class: 'name' }, h('b', null, called(node)), h('span', { class: 'marks' }, marks(node))),
        line('leads', node.leaders, scale.leaders, 'leads'),
        line('copies', node.replicas, scale.replicas),
        h(
            'small',
            { class: silent ? 'late' : '' },
            node.last_contact_ms === null ? 'no heartbeat' : `last heartbeat ${span(node.last_contact_ms)} ago`,
        ),
    );
}
