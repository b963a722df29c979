// The shards of a cluster, or those that ail.

import { query } from '../api.js';
import { choose } from '../detail.js';
import { h } from '../dom.js';
import { choice, field, filter } from '../form.js';
import { broker } from '../links.js';
import { paged, pager } from '../pager.js';
import { mark } from '../parts.js';
import { table } from '../table.js';
import { count } from '../words.js';
import { explanation, named } from './shard.js';

const AILMENTS = [
    ['', 'all'],
    ['unavailable', 'without a serving leader'],
    ['under_min_isr', 'under min ISR'],
    ['stalled', 'waiting for a dead replica'],
    ['under_replicated', 'with too few in-sync replicas'],
    ['crowded', 'with poorly spread replicas'],
];

const LEGEND = [
    ['leads', 'leader'],
    ['', 'in sync'],
    ['eligible', 'not in sync, has every committed record'],
    ['behind', 'not in sync'],
    ['learner', 'catching up'],
];

export default {
    title: 'Shards',
    ofBrokers: true,
    every: 3_000,

    async load(visit) {
        const { group, node, only, shard } = visit.values;
        const [groups, { shards, next }, chosen] = await Promise.all([
            visit.get(`${visit.cluster}/groups`),
            paged(visit, `${visit.cluster}/shards`, { group, node, only }),
            shard && visit.look(`${visit.cluster}/shards/${named(shard)}/explain`),
        ]);
        return { groups, shards, next, chosen };
    },

    view({ groups, shards, next, chosen }, visit) {
        const { node = '', only = '' } = visit.values;
        const number = { placeholder: 'any', pattern: '[0-9]*', inputmode: 'numeric' };
        return [
            filter(
                ofGroup(groups, visit),
                choice('Show', AILMENTS, only, (value) => visit.filter({ only: value })),
                field('Replica on broker', node, (value) => visit.filter({ node: value }), number),
            ),
            chosen && explanation(chosen, visit),
            shards.length > 0 && legend(),
            list(shards, visit),
            pager(visit, next),
        ];
    },
};

/** Where there are more groups than are told at once, one has to be named. */
function ofGroup({ groups, next }, visit) {
    const { group = '' } = visit.values;
    const choose = (value) => visit.filter({ group: value });
    if (next) return field('Group', group, choose, { placeholder: 'all' });
    const names = [['', 'all'], ...groups.map(({ name, shards: size }) => [name, `${name} (${count(size)})`])];
    return choice('Group', names, group, choose);
}

function legend() {
    const sample = (kind) => h('span', { class: `copy ${kind}`, 'aria-hidden': 'true' }, 'n');
    const entries = LEGEND.map(([kind, meaning]) => h('span', null, sample(kind), ` ${meaning}`));
    return h('p', { class: 'legend' }, h('span', { class: 'dim' }, 'Replica on broker n:'), entries);
}

function list(shards, visit) {
    const { shard: chosen, group, node, only } = visit.values;
    const none = 'No shards. Create a shard group here or from a client.';
    const why = { title: 'Explain placement' };
    return table({
        label: 'Shards',
        rows: shards,
        key: ({ shard }) => shard,
        none: query({ group, node, only }) ? 'No matching shards.' : none,
        chosen: ({ shard }) => shard === chosen,
        columns: [
            { name: 'Shard', cell: ({ shard }) => choose(visit, 'shard', shard, shard, why) },
            { name: 'Leader', cell: leader },
            { name: 'Replicas', cell: copies },
            { name: 'Leader epoch', align: 'number', cell: (row) => count(row.leader_epoch) },
            { name: 'Shard epoch', align: 'number', cell: (row) => count(row.shard_epoch) },
        ],
    });
}

function leader({ leader: node, preferred, recovering }) {
    if (node === null) return mark('none', 'bad');
    const isOther = !recovering && node !== preferred;
    return [
        broker(node),
        ' ',
        recovering && mark('recovering', 'warn'),
        isOther && h('span', { class: 'dim' }, `prefers ${preferred}`),
    ];
}

/** The brokers with a copy, the leader first; what is not in sync stands out. */
function copies({ replicas, learners, isr, elr, leader: first }) {
    const order = [...replicas].sort((one, other) => (other === first) - (one === first) || one - other);
    const state = (node) => {
        if (node === first) return ['leads', 'leads'];
        if (isr.includes(node)) return ['', 'in sync'];
        return elr.includes(node) ? ['eligible', 'not in sync, has every committed record'] : ['behind', 'not in sync'];
    };
    const one = (node, [kind, title]) =>
        h('span', { class: `copy ${kind}`, title }, node, kind && h('span', { class: 'spoken' }, ` ${title}`));
    const made = learners.map((node) => one(node, ['learner', 'catching up']));
    return h(
        'span',
        { class: 'copies' },
        order.map((node) => one(node, state(node))),
        made,
    );
}
