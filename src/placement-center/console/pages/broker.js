// One broker, and what an administrator can ask of it.

import { change, post } from '../api.js';
import { detail } from '../detail.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { number } from '../form.js';
import { facts, intentNotice, link, mark, notice } from '../parts.js';
import { isDown } from '../problems.js';
import { to } from '../visit.js';
import { bytes, clock, count, plural, span } from '../words.js';
import { unchanged } from './safeguards.js';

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
        node.isLastKnown ? mark(`was ${node.status}`) : mark(node.status, KINDS[node.status]),
        node.fencing_frozen && mark('repair frozen', 'bad', 'placement.fence_percent delays its repair'),
        node.suspect && mark(`suspect: ${node.suspect.symptom}`, 'warn', node.suspect.reason),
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
    ].filter(Boolean);
    const others = Object.entries(labels.others).map(([name, value]) => `${name}=${value}`);
    const limit = (value) => h('small', null, value === null ? 'no limit' : `at most ${count(value)}`);
    const copies = link(count(node.replicas), to('shards', { node: node.id }), 'Partitions on this broker');
    return detail(visit, {
        name: 'node',
        title: called(node),
        told: node,
        tools: () => node.status !== 'removed' && actions(node, visit),
        view: () => [
            outage(node),
            node.intents.map(intentNotice),
            facts([
                ['ID', String(node.id)],
                ['State', h('span', { class: 'marks' }, marks(node))],
                ['Addresses', node.addresses.join(', ') || '–'],
                ['Location', labelled.join(', ') || 'no rack, zone or host'],
                others.length > 0 && ['Labels', others.join(', ')],
                ['Weight', count(node.weight)],
                ['Leader of', plural(node.leaders, 'partition'), limit(node.caps.leaders)],
                ['Replicas', copies, limit(node.caps.replicas)],
                !isDown(node) && ['In sync', count(node.in_sync)],
                ['Epoch', String(node.epoch)],
                ...(load && !isDown(node) ? busy(load) : []),
            ]),
        ],
    });
}

function outage({ status, hidden, last_contact_ms: silence, maintenance_until_ms: until }) {
    if (status === 'removed') return notice('', 'Removed by force, and listed until its replicas are replaced.');
    if (hidden || !['stopped', 'unresponsive', 'fenced'].includes(status)) return null;
    if (until) return notice('', `It is down for maintenance, and keeps its replicas until ${clock(until)}.`);
    const silent = silence === null ? 'It sends no heartbeats' : `It has sent no heartbeat for ${span(silence)}`;
    const cause = status === 'stopped' ? 'It was shut down' : silent;
    return notice(KINDS[status], `${cause}. Start it. If it will not return, drain and remove it.`);
}

/** How busy it is, as far as it says so. */
function busy(load) {
    const { bytes_in_per_second: received, bytes_out_per_second: sent } = load;
    return [
        load.disk_total_bytes > 0 && ['Disk', `${bytes(load.disk_used_bytes)} of ${bytes(load.disk_total_bytes)}`],
        load.cpu_percent > 0 && ['CPU', `${load.cpu_percent} %`],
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
    const emptied = 'Its leaderships and replicas move to other brokers, within the move limits.';
    const requested = `Maintenance was requested. Do not stop ${name} until its preparation is done.`;
    return [
        node.cordoned
            ? tell('uncordon', 'Uncordon', 'It can receive new replicas again.', 'is uncordoned')
            : tell('cordon', 'Cordon', 'It keeps its replicas but receives no new ones.', 'is cordoned'),
        node.draining
            ? tell('undrain', 'Stop draining', 'It keeps its remaining replicas.', 'is no longer draining')
            : tell('drain', 'Drain', emptied, 'is draining'),
        node.maintenance_until_ms
            ? act('End maintenance', endMaintenance(name, base), `${name} is out of maintenance.`)
            : act('Maintenance', maintenance(name, base), requested),
        act('Weight', weight(node, base), `The weight of ${name} was changed. A plan rebalances the partitions.`),
        act('Remove', removal(node, base), `${name} was removed.`, { kind: 'danger' }),
    ];
}

function maintenance(name, base) {
    return {
        title: `Maintenance of ${name}`,
        text: [
            'Its leaderships move away; its replicas stay in place.',
            'Its panel then shows whether the preparation is done, or is blocked because a partition needs it.',
        ],
        fields: [number('minutes', 'Minutes', 30, { max: 44_640 })],
        confirm: 'Start',
        run: ({ minutes }) => post(`${base}/maintenance`, { minutes: Number(minutes) }),
    };
}

function endMaintenance(name, base) {
    return {
        title: `End the maintenance of ${name}?`,
        text: 'It may lead again.',
        confirm: 'End now',
        run: () => change('DELETE', `${base}/maintenance`),
    };
}

function weight(node, base) {
    return {
        title: `Weight of ${called(node)}`,
        text: 'Its relative share of the load. The default is 100.',
        fields: [number('weight', 'Weight', node.weight)],
        confirm: 'Set',
        run: (answers) => change('PATCH', base, { weight: Number(answers.weight) }),
    };
}

function removal(node, base) {
    const left = `It still has ${plural(node.replicas, 'replica')}: drain it first. Forcing treats them as lost.`;
    return {
        title: `Remove ${called(node)}?`,
        text: node.replicas > 0 ? left : 'If it registers again, it is treated as a new broker.',
        fields: node.replicas > 0 ? [{ name: 'force', label: 'Force', kind: 'checkbox' }] : [],
        confirm: 'Remove',
        danger: true,
        check: unchanged(base, { epoch: node.epoch }, `${called(node)} has registered again`),
        run: ({ force }) => change('DELETE', force ? `${base}?force` : base),
    };
}
