// One broker, and what an administrator can ask of it.

import { change, post } from '../api.js';
import { detail } from '../detail.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { number } from '../form.js';
import { facts, intentNotice, link, mark } from '../parts.js';
import { to } from '../visit.js';
import { bytes, clock, count, plural } from '../words.js';

export const KINDS = {
    serving: 'good',
    draining: 'busy',
    registered: 'busy',
    stopping: 'busy',
    stopped: 'warn',
    unresponsive: 'bad',
    fenced: 'bad',
    removed: 'bad',
};

export function called(node) {
    return node.alias || `Broker ${node.id}`;
}

/** What keeps a broker from taking its share. */
export function marks(node) {
    return [
        mark(node.status, KINDS[node.status]),
        node.fencing_frozen && mark('fencing frozen', 'bad', 'placement.fence_percent keeps it from being fenced'),
        node.cordoned && mark('cordoned', 'warn', 'Gets no new replicas'),
        node.draining && node.status !== 'draining' && mark('draining', 'busy'),
        node.intents.some(({ kind, state }) => kind !== 'repair' && state === 'blocked') && mark('blocked', 'warn'),
        node.maintenance_until_ms && mark('maintenance', 'warn', `Until ${clock(node.maintenance_until_ms)}`),
    ];
}

/** The broker that is chosen. */
export function about(node, visit) {
    const { labels, load } = node;
    const labelled = [
        labels.rack && `rack ${labels.rack}`,
        labels.zone && `zone ${labels.zone}`,
        labels.host && `host ${labels.host}`,
        ...Object.entries(labels.others).map(([name, value]) => `${name} ${value}`),
    ].filter(Boolean);
    const limit = (value) => h('small', null, value === null ? 'no limit' : `at most ${count(value)}`);
    const copies = link(count(node.replicas), to('shards', { node: node.id }), 'The shards with a copy here');
    return detail(visit, {
        name: 'node',
        title: called(node),
        told: node,
        tools: () => actions(node, visit),
        view: () =>
            facts([
                ['Number', String(node.id)],
                ['State', h('span', { class: 'marks' }, marks(node))],
                node.intents.length > 0 && ['Work', node.intents.map(intentNotice)],
                ['Addresses', node.addresses.join(', ') || '–'],
                ['Stands in', labelled.join(', ') || 'no rack, zone or host'],
                ['Weight', count(node.weight)],
                ['Leads', plural(node.leaders, 'shard'), limit(node.caps.leaders)],
                ['Copies', copies, limit(node.caps.replicas)],
                ['In sync', count(node.in_sync)],
                ['Epoch', count(node.epoch)],
                ...(load ? busy(load) : []),
            ]),
    });
}

/** How busy it is, as far as it says so. */
function busy(load) {
    const { bytes_in_per_second: received, bytes_out_per_second: sent } = load;
    return [
        load.disk_total_bytes > 0 && ['Disk', `${bytes(load.disk_used_bytes)} of ${bytes(load.disk_total_bytes)}`],
        load.cpu_percent > 0 && ['Processors', `${load.cpu_percent} %`],
        received + sent > 0 && ['Traffic', `${bytes(received)}/s in, ${bytes(sent)}/s out`],
    ];
}

function actions(node, visit) {
    const act = acting(visit);
    const name = called(node);
    const base = `${visit.cluster}/nodes/${node.id}`;
    const tell = (word, label, text, told) => {
        const question = { title: `${label} ${name}?`, text, confirm: label, run: () => post(`${base}/${word}`) };
        return act(label, question, `${name} ${told}.`);
    };
    const emptied = 'All that it leads and has moves to others, as fast as the limits allow.';
    return [
        node.cordoned
            ? tell('uncordon', 'Uncordon', 'It gets new copies again.', 'gets new copies again')
            : tell('cordon', 'Cordon', 'It gets no new copies, and keeps what it has.', 'gets no new copies'),
        node.draining
            ? tell('undrain', 'Stop draining', 'What it still has stays with it.', 'keeps what it has')
            : tell('drain', 'Drain', emptied, 'is being emptied'),
        node.maintenance_until_ms
            ? act('End maintenance', endMaintenance(name, base), `The maintenance of ${name} has ended.`)
            : act('Maintenance', maintenance(name, base), `${name} is under maintenance.`),
        act('Weight', weight(node, base), `${name} has another weight. A plan has the shards follow it.`),
        act('Remove', removal(node, base), `${name} was removed.`, { kind: 'danger' }),
    ];
}

function maintenance(name, base) {
    return {
        title: `Maintenance of ${name}`,
        text: 'It leads nothing meanwhile, and its copies stay where they are.',
        fields: [number('minutes', 'Minutes', 30, { max: 44_640 })],
        confirm: 'Begin',
        run: ({ minutes }) => post(`${base}/maintenance`, { minutes: Number(minutes) }),
    };
}

function endMaintenance(name, base) {
    return {
        title: `End the maintenance of ${name}?`,
        text: 'It may lead again.',
        confirm: 'End it',
        run: () => change('DELETE', `${base}/maintenance`),
    };
}

function weight(node, base) {
    return {
        title: `Weight of ${called(node)}`,
        text: 'Its share of the load against that of the others; 100 is usual.',
        fields: [number('weight', 'Weight', node.weight)],
        confirm: 'Set',
        run: (answers) => change('PATCH', base, { weight: Number(answers.weight) }),
    };
}

function removal(node, base) {
    const left = `It still has ${plural(node.replicas, 'copy', 'copies')}: drain it first. By force, they count as lost.`;
    return {
        title: `Remove ${called(node)}?`,
        text: node.replicas > 0 ? left : 'It is forgotten. If it registers again, it counts as new.',
        fields: node.replicas > 0 ? [{ name: 'force', label: 'By force', kind: 'checkbox' }] : [],
        confirm: 'Remove',
        danger: true,
        run: ({ force }) => change('DELETE', force ? `${base}?force` : base),
    };
}
