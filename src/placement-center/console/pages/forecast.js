// What would come of a plan, or of the loss of brokers: computed, and nothing is changed.

import { post } from '../api.js';
import { h } from '../dom.js';
import { reveal } from '../frame.js';
import { button, notice, panel, sentence } from '../parts.js';
import { table } from '../table.js';
import { loadEffect } from '../utilization.js';
import { count, plural } from '../words.js';

/** Asks what would happen if brokers were lost. */
export function wondering(nodes, visit) {
    const racks = [...new Set(nodes.map((node) => node.labels.rack).filter(Boolean))].sort();
    const options = [
        ...racks.map((rack) => [JSON.stringify({ lose_domain: rack }), `all of rack ${rack} were lost`]),
        ...nodes.map(({ id, alias }) => [JSON.stringify({ lose_node: id }), `broker ${alias || id} were lost`]),
    ];
    return {
        title: 'What if …',
        text: 'Simulates the center’s response and the resulting placement. Nothing is changed.',
        fields: [{ name: 'event', label: 'What if', options }],
        confirm: 'Compute',
        run: ({ event }) => post(`${visit.cluster}/simulate`, { events: [JSON.parse(event)] }),
        async goOn(told) {
            visit.kept.foreseen = told;
            await visit.set({ plan: undefined });
            reveal(null);
        },
    };
}

/** What the center has answered to that. */
export function foreseen(visit) {
    const { foreseen: told } = visit.kept;
    const close = () => {
        delete visit.kept.foreseen;
        visit.draw();
    };
    const left = told.nodes.filter(({ replicas }) => replicas > 0).length;
    const busiest = Math.max(...told.nodes.map(({ leaders }) => leaders));
    return panel('Simulation result', button('Close', close, { kind: 'quiet' }), [
        h('p', null, `${plural(told.copies, 'replica')} would be rebuilt on ${plural(left, 'broker')}.`),
        standing(told, 'Immediately', 'After repair'),
        h('p', null, `The busiest broker would lead ${plural(busiest, 'partition')}.`),
        loadEffect(told.load),
        obstacles(told.blocked),
    ]);
}

/** Says that a plan was computed and has no moves, until somebody closes it. */
export function idle(visit) {
    const close = () => {
        delete visit.kept.made;
        visit.draw();
    };
    return panel('No plan is needed', button('Close', close, { kind: 'quiet' }), outcome(visit.kept.made));
}

/** What a plan would come to, as computed when it was made. */
export function outcome(made) {
    const { id, moves, copies, lower_bound: bound, blocked } = made;
    if (id === null) {
        return [notice('good', 'No move would improve the placement.'), obstacles(blocked)];
    }
    const most = `Plan ${id} has ${plural(moves, 'move')}, ${count(copies)} of which copy data.`;
    const least = `The lower bound is ${count(bound)}.`;
    return [h('p', null, `${most} ${least}`), standing(made), obstacles(blocked)];
}

/** How a cluster stands now and would stand then. */
function standing({ before, after }, now = 'Now', end = 'After') {
    const permille = (value) => `${(value / 10).toFixed(0)} %`;
    const rows = [
        ['Partitions without a leader', 'leaderless', count],
        ['Missing replicas', 'missing', count],
        ['Poorly spread replicas', 'crowded', count],
        ['Replicas on leaving brokers', 'leaving', count],
        ['Lowest load (% of fair share)', 'emptiest_permille', permille],
        ['Highest load (% of fair share)', 'fullest_permille', permille],
    ];
    const then = ([, key, format]) => h(before[key] === after[key] ? 'span' : 'b', null, format(after[key]));
    return table({
        label: 'Predicted effect',
        small: true,
        rows,
        key: ([name]) => name,
        columns: [
            { name: 'Predicted effect', cell: ([name]) => name },
            { name: now, align: 'number', cell: ([, key, format]) => format(before[key]) },
            { name: end, align: 'number', cell: then },
        ],
    });
}

function obstacles(blocked) {
    const told = ({ reason, shards, example }) => {
        const subject = `No move can fix ${plural(shards, 'partition')}${example ? `, such as ${example}` : ''}: `;
        return notice('warn', h('p', null, subject, sentence(reason)));
    };
    return blocked.map(told);
}
