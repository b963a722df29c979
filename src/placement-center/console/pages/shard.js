// Why a shard is where it is, and who leads it instead.

import { path, post } from '../api.js';
import { detail } from '../detail.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { repeat } from '../form.js';
import { broker } from '../links.js';
import { facts, link, notice } from '../parts.js';
import { table } from '../table.js';
import { to } from '../visit.js';
import { count } from '../words.js';

/** Group and number, as a path has them. */
export function named(shard) {
    const at = shard.lastIndexOf('/');
    return path`${shard.slice(0, at)}/${shard.slice(at + 1)}`;
}

/** What the center has `told` of the shard that is chosen. */
export function explanation(told, visit) {
    return detail(visit, {
        name: 'shard',
        title: `Placement of ${visit.values.shard}`,
        told,
        view: ({ shard, nodes, operator, waits_for: waits, limit }) => [
            shard.leader === null && lost(shard),
            (operator || limit) &&
                facts([
                    operator && ['In progress', link(`Operator ${operator}`, to('moves')), h('small', null, waits)],
                    limit && ['Limited by', limit],
                ]),
            reasons(nodes, shard, visit),
        ],
    });
}

function reasons(nodes, shard, visit) {
    // Those that have to do with the shard first.
    const order = ({ node, role }) => (node === shard.leader ? 0 : role ? 1 : 2);
    return table({
        label: `Each broker’s role in ${shard.shard}`,
        rows: nodes.sort((one, other) => order(one) - order(other) || one.node - other.node),
        key: ({ node }) => node,
        none: 'There are no brokers.',
        columns: [
            { name: 'Broker', cell: ({ node }) => broker(node) },
            { name: 'Reason', cell: ({ role, reason }) => h('span', { class: role ? '' : 'dim' }, reason) },
            { name: 'Leaders', align: 'number', cell: ({ leaders }) => count(leaders) },
            { name: 'Replicas', align: 'number', cell: ({ replicas }) => count(replicas) },
            { name: '', align: 'tools', cell: (row) => tool(row, shard, visit) },
        ],
    });
}

/** What it takes for a shard without a leader to have one again. */
function lost({ elr }) {
    const awaited = elr.length > 0 ? ` Start broker ${elr.join(' or ')}, which has all of them.` : '';
    return notice('bad', `No leader: no running broker has every committed record.${awaited}`);
}

function tool({ node, role, sync, reason }, shard, visit) {
    const act = acting(visit);
    const told = `Broker ${node} leads ${shard.shard}.`;
    const couldLead = reason.startsWith('could take over the lead');
    if (couldLead) return act('Make leader', handingOver(node, shard, visit), told);
    const isIncomplete = role && role !== 'learner' && sync !== 'eligible';
    if (shard.leader !== null || !isIncomplete) return null;
    return act('Unclean election', recovering(node, shard, visit), told, { kind: 'danger' });
}

function handingOver(node, { shard, shard_epoch: epoch }, visit) {
    return {
        title: `Make broker ${node} the leader of ${shard}?`,
        text: 'The shard’s clients switch to it immediately.',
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
            notice('bad', loss),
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
