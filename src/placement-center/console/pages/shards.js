// The shards of a cluster, or those that ail.

import { path, query } from '../api.js';
import { choose } from '../detail.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { choice, field, filter } from '../form.js';
import { broker } from '../links.js';
import { searchField, sorting } from '../listing.js';
import { aliasOf } from '../names.js';
import { paged, pager } from '../pager.js';
import { mark } from '../parts.js';
import { PROBLEMS } from '../problems.js';
import { table } from '../table.js';
import { loadUsage, shardLoad } from '../usage.js';
import { count, plural } from '../words.js';
import { loadLags } from './consumers.js';
import { offsetColumns } from './offsets.js';
import { explain, explanation, state } from './shard.js';

const AILMENTS = [['', 'all'], ...PROBLEMS.map(({ code, text }) => [code, text])];

/** The offsets of a group come all at once, which is too much for every refresh of a larger one. */
const LAG_SHARDS_MAX = 2_000;

const LEGEND = [
    ['leads', 'leader'],
    ['', 'in sync'],
    ['eligible', 'not in sync, has every committed record'],
    ['behind', 'not in sync'],
    ['learner', 'catching up'],
];

export default {
    title: 'Partitions',
    ofBrokers: true,
    every: 3_000,

    async load(visit) {
        const { group, node, only, shard, search, descending, after } = visit.values;
        // A page that starts after a shard's name belongs to the unsorted list.
        const order = /\D/.test(after ?? '') ? {} : { sort: sorting(visit).sort, descending, search };
        const [groups, page, chosen, { hottest }] = await Promise.all([
            visit.get(`${visit.cluster}/groups`),
            paged(visit, `${visit.cluster}/shards`, { group, node, only, offsets: true, ...order }),
            shard && explain(shard, visit),
            loadUsage(visit),
        ]);
        const small = groups.groups.filter((listed) => shardCount(listed) <= LAG_SHARDS_MAX).map(({ name }) => name);
        const lags = await loadLags(visit, small);
        const shards = page.shards.map((row) => ({ ...row, hot: hottest.get(row.shard), lag: lags.get(row.shard) }));
        return { groups, ...page, shards, chosen };
    },

    view({ groups, shards, next, total, chosen }, visit) {
        const assigned = new Set(groups.groups.filter(({ mode }) => mode === 'assignment').map(({ name }) => name));
        const isAssigned = ({ shard }) => assigned.has(shard.slice(0, shard.lastIndexOf('/')));
        const { node = '', only = '' } = visit.values;
        const number = { placeholder: 'any', pattern: '[0-9]*', inputmode: 'numeric' };
        return [
            chosen && explanation(chosen, visit),
            filter(
                searchField(visit, 'partition name'),
                ofGroup(groups, visit),
                choice('Show', AILMENTS, only, (value) => visit.filter({ only: value })),
                field('Replica on broker', node, (value) => visit.filter({ node: value }), number),
                acting(visit)('Locate a key', locating(groups, visit), located, { disabled: !groups.groups.length }),
            ),
            total > 0 && h('p', { class: 'summary' }, plural(total, 'partition')),
            !shards.every(isAssigned) && legend(),
            list(shards, isAssigned, visit),
            pager(visit, next),
        ];
    },
};

export function shardCount({ shards, elastic }) {
    return elastic ? elastic.open.length + elastic.sealed : shards;
}

/** Where there are more groups than are told at once, one has to be named. */
function ofGroup({ groups, next }, visit) {
    const { group = '' } = visit.values;
    const choose = (value) => visit.filter({ group: value });
    if (next) return field('Topic', group, choose, { placeholder: 'all' });
    const names = [['', 'all'], ...groups.map((entry) => [entry.name, `${entry.name} (${count(shardCount(entry))})`])];
    return choice('Topic', names, group, choose);
}

function locating({ groups, next }, visit) {
    const options = !next && groups.map(({ name }) => [name, name]);
    return {
        title: 'Locate a key',
        fields: [
            { name: 'group', label: 'Topic', value: visit.values.group, options, required: true },
            { name: 'key', label: 'Key' },
        ],
        confirm: 'Locate',
        onlyReads: true,
        run: ({ group, key }) => visit.get(visit.cluster + path`/groups/${group}/locate?key=${key}`),
        goOn: ({ shard }) => visit.set({ shard }),
    };
}

function located({ shard }) {
    return `The key belongs to ${shard}.`;
}

export function legend() {
    const sample = (kind) => h('span', { class: `copy ${kind}`, 'aria-hidden': 'true' }, 'n');
    const entries = LEGEND.map(([kind, meaning]) => h('span', null, sample(kind), ` ${meaning}`));
    return h('p', { class: 'legend' }, h('span', { class: 'dim' }, 'Replica on broker n:'), entries);
}

function list(shards, isAssigned, visit) {
    const { shard: chosen, group, node, only, search } = visit.values;
    const hasReplicas = !shards.every(isAssigned);
    const none = 'No partitions. Create a topic here or from a client.';
    const why = { title: 'Explain placement' };
    const optional = (name, key) =>
        shards.some((row) => row[key] !== undefined) && { name, align: 'number', cell: (row) => count(row[key]) };
    return table({
        label: 'Partitions',
        rows: shards,
        key: ({ shard }) => shard,
        none: query({ group, node, only, search }) ? 'No matching partitions.' : none,
        chosen: ({ shard }) => shard === chosen,
        sorting: sorting(visit),
        columns: [
            { name: 'Partition', sort: 'shard', cell: ({ shard }) => choose(visit, 'shard', shard, shard, why) },
            { name: 'State', sort: 'problem', cell: state },
            { name: hasReplicas ? 'Leader' : 'Owner', sort: 'leader', cell: leader },
            hasReplicas && { name: 'Replicas', cell: (row) => (isAssigned(row) ? 'one owner' : copies(row)) },
            ...(shards.some((row) => row.end_offset !== undefined) ? offsetColumns() : []),
            { name: 'Load', align: 'number', cell: ({ hot }) => shardLoad(hot) ?? '–' },
            optional('Consumer lag', 'lag'),
            optional('Restarts', 'restarts'),
        ].filter(Boolean),
    });
}

export function leader({ leader: node, preferred, recovering, address }) {
    if (node === null) return mark('none', 'bad');
    const isOther = !recovering && node !== preferred;
    return [
        broker(node),
        ' ',
        recovering && mark('recovering', 'warn'),
        isOther && h('span', { class: 'dim' }, `prefers ${aliasOf(preferred) ?? preferred}`),
        address && h('small', { class: 'below key' }, address),
    ];
}

/** The brokers with a copy, the leader first; what is not in sync stands out. */
export function copies({ replicas, learners, isr, elr, leader: first }) {
    const order = [...replicas].sort((one, other) => (other === first) - (one === first) || one - other);
    const state = (node) => {
        if (node === first) return ['leads', 'leads'];
        if (isr.includes(node)) return ['', 'in sync'];
        return elr.includes(node) ? ['eligible', 'not in sync, has every committed record'] : ['behind', 'not in sync'];
    };
    const one = (node, [kind, title]) => {
        const spoken = kind && h('span', { class: 'spoken' }, ` ${title}`);
        return h('span', { class: `copy ${kind}`, title }, aliasOf(node) ?? node, spoken);
    };
    const made = learners.map((node) => one(node, ['learner', 'catching up']));
    return h(
        'span',
        { class: 'copies' },
        order.map((node) => one(node, state(node))),
        made,
    );
}
