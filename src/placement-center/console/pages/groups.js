// Groups of shards: how many copies each shard has, where they may stand, and what happens when they are lost.

import { change, path, post } from '../api.js';
import { choose, detail } from '../detail.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { number, repeat } from '../form.js';
import { paged, pager } from '../pager.js';
import { facts, intentNotice, link, mark, section } from '../parts.js';
import { table } from '../table.js';
import { to } from '../visit.js';
import { count, plural } from '../words.js';
import { described, fields, policyOf } from './policy.js';
import { describedRules, editingRules } from './rules.js';

const CONDITIONS = [
    ['unavailable', 'bad', 'unavailable'],
    ['under_min_isr', 'bad', 'under min ISR'],
    ['stalled', 'bad', 'stalled'],
    ['under_replicated', 'warn', 'under-replicated'],
];

export default {
    title: 'Shard groups',
    ofBrokers: true,
    every: 5_000,

    async load(visit) {
        const { group } = visit.values;
        const [{ groups, next }, chosen, { intents }] = await Promise.all([
            paged(visit, `${visit.cluster}/groups`),
            group && visit.look(`${visit.cluster}${path`/groups/${group}`}`),
            visit.get(`${visit.cluster}/intents`),
        ]);
        return { groups, next, chosen, intents };
    },

    view({ groups, next, chosen, intents }, visit) {
        const made = ({ name }) => `Group ${name} was created.`;
        return section(
            'Groups',
            [
                acting(visit)('New assignment group', makingAssignment(visit), made),
                acting(visit)('New group', making(visit), made, { kind: 'primary' }),
            ],
            intents.filter(({ kind }) => ['replica_count', 'rules'].includes(kind)).map(intentNotice),
            chosen && about(chosen, visit),
            list(groups, visit),
            pager(visit, next),
        );
    },
};

function list(groups, visit) {
    return table({
        label: 'Shard groups',
        rows: groups,
        key: ({ id }) => id,
        none: 'No groups. Create one here or from a client.',
        chosen: ({ name }) => name === visit.values.group,
        columns: [
            { name: 'Group', cell: ({ name }) => choose(visit, 'group', name) },
            { name: 'Shards', align: 'number', cell: shards },
            { name: 'Health', cell: health },
            { name: 'Replicas', align: 'number', cell: ({ policy }) => policy.replicas },
            { name: 'Min ISR', align: 'number', cell: ({ policy }) => policy.min_isr || '–' },
            { name: 'Spread over', cell: ({ policy }) => `${policy.spread}s` },
            { name: 'Priority', align: 'number', cell: ({ policy }) => policy.priority },
        ],
    });
}

function health({ name, health: counts }) {
    const found = CONDITIONS.filter(([only]) => counts[only] > 0).map(([only, kind, text]) =>
        link(mark(`${count(counts[only])} ${text}`, kind), to('shards', { group: name, only })),
    );
    return found.length > 0 ? h('span', { class: 'marks' }, found) : mark('healthy', 'good');
}

function shards({ name, shards: size }) {
    return link(count(size), to('shards', { group: name }), `The shards of ${name}`);
}

function about(told, visit) {
    return detail(visit, {
        name: 'group',
        title: visit.values.group,
        told,
        tools: (group) => tools(group, visit),
        view: (group) =>
            facts([
                ['Shards', shards(group)],
                ...(group.mode === 'assignment' ? [['Mode', 'one owner per shard']] : described(group.policy)),
                ...describedRules(group.rules),
            ]),
    });
}

function making(visit) {
    const size = number('shards', 'Shards', 12, { hint: 'Can be increased later, but not reduced' });
    return {
        title: 'New group',
        fields: [{ name: 'name', label: 'Name', required: true }, size, ...fields()],
        confirm: 'Create',
        run: ({ name, shards: wanted, ...policy }) =>
            post(`${visit.cluster}/groups`, { name, shards: Number(wanted), policy: policyOf(policy) }),
        goOn: ({ name }) => visit.set({ group: name }),
    };
}

function makingAssignment(visit) {
    const group = making(visit);
    return {
        ...group,
        title: 'New assignment group',
        text: 'Each shard has one owner and no data, so it can move to any live broker.',
        fields: group.fields.slice(0, 2),
        run: ({ name, shards: wanted }) =>
            post(`${visit.cluster}/groups`, { name, shards: Number(wanted), mode: 'assignment' }),
    };
}

function tools({ name, shards: size, policy, mode, rules }, visit) {
    const act = acting(visit);
    const base = `${visit.cluster}${path`/groups/${name}`}`;
    const revision = {
        title: `Edit ${name}`,
        text: 'Replicas are added, moved or removed until all shards match the policy.',
        fields: [number('shards', 'Shards', size, { min: size }), ...(mode === 'assignment' ? [] : fields(policy))],
        confirm: 'Save',
        // Refused if somebody else has changed the policy meanwhile.
        run: ({ shards: wanted, ...wish }) =>
            change('PATCH', base, {
                shards: Number(wanted),
                ...(mode !== 'assignment' && { policy: policyOf(wish), expected: policy }),
            }),
    };
    const removal = {
        title: `Delete ${name}?`,
        text: `The brokers delete all replicas of its ${plural(size, 'shard')}. Their data is lost.`,
        fields: [repeat(name)],
        confirm: 'Delete group',
        danger: true,
        run: () => change('DELETE', base),
        goOn: () => visit.set({ group: undefined }),
    };
    return [
        act('Edit', revision, `${name} was changed.`),
        act('Rules', editingRules(name, base, rules), `The rules of ${name} were changed.`),
        act('Delete', removal, `${name} was deleted.`, { kind: 'danger' }),
    ];
}
