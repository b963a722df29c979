// Why a shard is where it is, and who leads it instead.

import { path, post } from '../api.js';
import { detail } from '../detail.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { repeat } from '../form.js';
import { broker } from '../links.js';
import { aliasOf, withNames } from '../names.js';
import { facts, fold, link, mark, notice, prose, sentence } from '../parts.js';
import { PROBLEMS, isBeingCopied, isDown } from '../problems.js';
import { table } from '../table.js';
import { withTerms } from '../terms.js';
import { to } from '../visit.js';
import { count, plural } from '../words.js';
import { called, marks } from './broker.js';
import { cause } from './cause.js';
import { reshardButtons } from './reshard.js';

/** Group and number, as a path has them. */
export function named(shard) {
    const at = shard.lastIndexOf('/');
    return path`${shard.slice(0, at)}/${shard.slice(at + 1)}`;
}

/** Loads the explanation of a shard, with its group and the status of each broker. */
export async function explain(shard, visit) {
    const [told, group, nodes] = await Promise.all([
        visit.look(`${visit.cluster}/shards/${named(shard)}/explain`),
        visit.look(`${visit.cluster}/groups/${named(shard).split('/')[0]}`),
        visit.brokers(),
    ]);
    const error = told.error ?? group.error;
    if (error) return { error };
    const brokers = new Map(nodes.map((node) => [node.id, node]));
    const known = told.nodes.filter(({ node }) => brokers.has(node));
    return { ...told, group, nodes: known.map((row) => ({ ...brokers.get(row.node), ...row })) };
}

/** A shard's worst problem, and what its brokers report. */
export function state({ problem, state: reported, detail: text, lineage, ...others }) {
    if (isBeingCopied({ problem, ...others })) return mark('copying a replica', 'busy');
    const found = PROBLEMS.filter(({ code }) => code === problem || code === reported);
    const words = found.map(({ name, kind }) => mark(name, kind));
    if (lineage && lineage.phase !== 'open') words.push(mark(lineage.phase, lineage.phase === 'sealing' ? 'busy' : ''));
    if (lineage?.obstacle) words.push(mark('not split', 'warn', lineage.obstacle));
    if (words.length === 0) return reported ? mark(reported, 'good') : '–';
    return [h('span', { class: 'marks' }, words), text && h('small', { class: 'below' }, sentence(text))];
}

/** What the center has `told` of the shard that is chosen. */
export function explanation(told, visit) {
    return detail(visit, {
        name: 'shard',
        title: `Placement of ${visit.values.shard}`,
        told,
        tools: ({ shard: { lineage }, group }) =>
            lineage && reshardButtons(group, lineage.number, lineage.phase, visit),
        view: ({ shard, group, nodes, operator, waits_for: awaited, limit, scaling }) => {
            const waits = awaited && sentence(awaited);
            const { own = [], others = [] } = Object.groupBy(nodes, ({ role }) => (role ? 'own' : 'others'));
            const isAssigned = group.mode === 'assignment';
            return [
                cause(shard, own, isAssigned),
                facts([
                    ['State', state(shard)],
                    [isAssigned ? 'Owner' : 'Leader', shard.leader === null ? 'none' : broker(shard.leader)],
                    ['Address', shard.address ?? '–'],
                    [isAssigned ? 'Assignment group' : 'Topic', link(group.name, to('groups', { group: group.name }))],
                    ['Leader epoch', String(shard.leader_epoch)],
                    ['Partition epoch', String(shard.shard_epoch)],
                    shard.restarts && ['Restarts', count(shard.restarts)],
                    operator && ['In progress', link(`Operator ${operator}`, to('moves')), h('small', null, waits)],
                    limit && ['Limited by', sentence(limit)],
                ]),
                scaling && h('p', null, 'Scaling: ', sentence(scaling)),
                reasons(own, shard, visit),
                folded(others.map((row) => ({ ...row, reason: withTerms(row.reason) }))),
                !isAssigned && lastResort(shard, own, group.policy, visit),
            ];
        },
    });
}

function reasons(nodes, shard, visit) {
    const order = ({ node }) => (node === shard.leader ? 0 : 1);
    return table({
        label: `Each broker’s role in ${shard.shard}`,
        rows: nodes.sort((one, other) => order(one) - order(other) || one.node - other.node),
        key: ({ node }) => node,
        none: 'No broker has this partition.',
        columns: [
            { name: 'Broker', cell: ({ node }) => broker(node) },
            { name: 'State', cell: (row) => h('span', { class: 'marks' }, marks(row)) },
            { name: 'Reason', cell: ({ reason }) => sentence(reason) },
            { name: 'Leaders', align: 'number', cell: ({ leaders }) => count(leaders) },
            { name: 'Replicas', align: 'number', cell: ({ replicas }) => count(replicas) },
            { name: '', align: 'tools', cell: (row) => tool(row, shard, visit) },
        ],
    });
}

/** The brokers without a replica: one line for each kind of reason, which opens to the reasons. */
function folded(nodes) {
    const name = ({ node }) => aliasOf(node) ?? node;
    const line = ([reason, same]) =>
        h('p', null, prose(reason), h('small', { class: 'below' }, same.map(name).join(', ')));
    return [...Map.groupBy(nodes, ({ reason }) => reason.split(/[:;,]/)[0])].map(([kind, all]) =>
        fold(`${plural(all.length, 'other broker')}: ${kind}`, [...Map.groupBy(all, (row) => row.reason)].map(line)),
    );
}

function tool(row, shard, visit) {
    if (isDown(row) || !row.reason.startsWith('could take over the lead')) return null;
    const told = `${called(row)} leads ${shard.shard}.`;
    return acting(visit)('Make leader', handingOver(row.node, shard, visit), told);
}

/** An unclean election, offered only where it can work: on a running broker, while no complete replica runs. */
function lastResort(shard, nodes, policy, visit) {
    const running = nodes.filter((row) => row.role !== 'learner' && !isDown(row));
    const isComplete = ({ node }) => shard.isr.includes(node) || shard.elr.includes(node);
    if (shard.leader !== null || policy.unclean === 'never' || !running.length || running.some(isComplete)) return null;
    const elect = ({ node, log }) => {
        const name = aliasOf(node) ?? node;
        const [label, told] = [`Unclean election of broker ${name}`, `Broker ${name} leads ${shard.shard}.`];
        const end = log && h('small', null, ` Its log ends at ${count(log.end)}, in epoch ${log.last_epoch}.`);
        return h('p', null, acting(visit)(label, recovering(node, shard, visit), told, { kind: 'danger' }), end);
    };
    const warning = 'If no complete replica will return, an incomplete one can lead. The records it lacks are lost.';
    return fold('Last resort', h('p', null, warning), running.map(elect));
}

function handingOver(node, { shard, shard_epoch: epoch }, visit) {
    return {
        title: `Make broker ${aliasOf(node) ?? node} the leader of ${shard}?`,
        text: 'The partition’s clients switch to it immediately.',
        confirm: 'Transfer',
        run: () => post(`${visit.cluster}/shards/${named(shard)}/leader`, { to: node, expected_shard_epoch: epoch }),
    };
}

/** Goes on with a copy that may lack records. The last resort. */
function recovering(node, { shard, shard_epoch: epoch }, visit) {
    const loss = `All records that broker ${node} does not have are lost permanently, including acknowledged ones.`;
    return {
        title: `Elect an incomplete replica of ${shard}?`,
        text: [
            notice('bad', withNames(loss)),
            'Do this only if no broker with a complete replica will ever return. ' +
                'If one does, it discards the records that the others lack.',
        ],
        fields: [{ name: 'accepted', label: 'Records may be lost', kind: 'checkbox', required: true }, repeat(shard)],
        confirm: 'Accept data loss',
        danger: true,
        run: ({ accepted }) => {
            const decision = { copies: [{ node }], accept_loss: accepted, expected_shard_epoch: epoch };
            return post(`${visit.cluster}/shards/${named(shard)}/recover`, decision);
        },
    };
}
