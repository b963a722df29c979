// Plans: moves that were computed together, and are made when somebody approves.

import { ROOT, post } from '../api.js';
import { choose, detail } from '../detail.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { reveal } from '../frame.js';
import { broker, shard } from '../links.js';
import { aliasOf } from '../names.js';
import { mark } from '../parts.js';
import { table } from '../table.js';
import { loadEffect } from '../utilization.js';
import { clock, count, plural } from '../words.js';
import { outcome } from './forecast.js';
import { SPREADS } from './policy.js';

/** Plans, and moves of one, that are listed. */
const LISTED = 100;
const KINDS = { proposed: 'warn', approved: 'busy', automatic: 'busy', done: 'good', cancelled: '' };

/** Where this tab keeps the predicted effect of a cluster's newest plan, which the center does not store. */
const MADE = `placement-plan${ROOT}`;

/** Shows a plan, or the finding that none is needed. */
async function open(id, visit) {
    delete visit.kept.foreseen;
    await visit.set({ plan: id === null ? undefined : String(id) });
    reveal(null);
}

/** Has the fewest moves computed that put the cluster right. */
export function making(visit) {
    return {
        title: 'New plan',
        text: [
            'Computes the fewest moves that replace missing replicas, fix their spread and balance the load.',
            'Nothing moves until it is approved.',
        ],
        fields: [{ name: 'spread', label: 'For topics spread over', options: SPREADS }],
        confirm: 'Compute',
        run: ({ spread }) => post(`${visit.cluster}/plans`, { spread }),
        async goOn(made) {
            visit.kept.made = made;
            sessionStorage.setItem(MADE + visit.cluster, JSON.stringify(made));
            await open(made.id, visit);
        },
    };
}

export function planTable(plans, visit) {
    const isChosen = ({ id }) => String(id) === visit.values.plan;
    // A plan is approved in its panel, beside its effect.
    const tools = (plan) =>
        plan.state === 'proposed' ? choose(visit, 'plan', String(plan.id), 'Review') : decisions(plan, visit);
    return table({
        label: 'Plans',
        rows: plans.slice(0, LISTED),
        key: ({ id }) => id,
        none: 'No plans.',
        chosen: isChosen,
        columns: [
            { name: 'Plan', cell: ({ id }) => choose(visit, 'plan', String(id), `Plan ${id}`) },
            { name: 'State', cell: ({ state }) => mark(state, KINDS[state]) },
            { name: 'Moves left', align: 'number', cell: (plan) => count(plan.moves_left) },
            { name: 'Lower bound', align: 'number', cell: (plan) => count(plan.lower_bound) },
            { name: 'Created', cell: (plan) => clock(plan.created_ms) },
            { name: '', align: 'tools', cell: (plan) => !isChosen(plan) && tools(plan) },
        ],
    });
}

function decisions({ id, state, moves_left: left }, visit) {
    const act = acting(visit);
    const approval = {
        title: `Approve plan ${id}?`,
        text: [
            `Its ${plural(left, 'move')} will run within the cluster’s move limits.`,
            'If the cluster has changed since, the plan is refused.',
        ],
        confirm: 'Approve plan',
        run: () => post(`${visit.cluster}/plans/${id}/approve`),
    };
    const end = {
        title: `Cancel plan ${id}?`,
        text: 'Moves in progress will finish.',
        confirm: 'Cancel plan',
        danger: true,
        run: () => post(`${visit.cluster}/plans/${id}/cancel`),
    };
    const wayBack = {
        title: `Revert plan ${id}?`,
        text: 'Creates a plan that moves the replicas back. Nothing moves until it is approved.',
        confirm: 'Create plan',
        run: () => post(`${visit.cluster}/plans/${id}/revert`),
        goOn: (made) => open(made.id, visit),
    };
    const isOver = ['done', 'cancelled'].includes(state);
    return [
        state === 'proposed' && act('Approve', approval, `Plan ${id} was approved.`, { kind: 'primary' }),
        isOver && act('Revert', wayBack, 'Revert plan created.'),
        // The center refuses to cancel an automatic plan.
        ['proposed', 'approved'].includes(state) && act('Cancel', end, `Plan ${id} was cancelled.`),
    ];
}

/** A stored plan: what it would come to if that is known, what it means for each broker, and its moves. */
export function planned(told, visit) {
    const made = JSON.parse(sessionStorage.getItem(MADE + visit.cluster));
    return detail(visit, {
        name: 'plan',
        title: `Plan ${visit.values.plan}`,
        told,
        tools: (plan) => decisions(plan, visit),
        view: ({ id, state, moves, load, brokers = [] }) => [
            made?.id === id && state === 'proposed' && outcome(made),
            loadEffect(load),
            gainTable(brokers),
            moves.length > 0 && moveList(moves, state),
        ],
    });
}

function gainTable(rows) {
    const signed = (value) => (value > 0 ? `+${count(value)}` : count(value));
    const counted = (name, field) => {
        const cell = ({ [field]: now, [`${field}_after`]: then }) =>
            now === then ? count(now) : [`${count(now)} → `, h('b', null, count(then)), ` (${signed(then - now)})`];
        return { name, align: 'number', cell };
    };
    return table({
        label: 'Effect of the remaining moves per broker',
        small: true,
        rows,
        key: ({ node }) => node,
        none: 'No broker’s counts will change.',
        columns: [
            { name: 'Broker', cell: ({ node }) => broker(node) },
            counted('Replicas', 'replicas'),
            counted('Leaders', 'leaders'),
        ],
    });
}

/** A plan stores only the moves that have not begun. Its intent also counts those that are under way. */
export function withMovesLeft(plan, intents = []) {
    const intent = intents.find(({ kind, id }) => kind === 'rebalance' && id === plan.id);
    return plan.state === 'done' || !intent ? plan : { ...plan, moves_left: intent.remaining };
}

function moveList(moves, state) {
    const which = { proposed: 'moves', cancelled: 'moves that were not made' }[state] ?? 'moves that have not begun';
    const few = `The ${moves.length > LISTED ? `first ${LISTED} ` : ''}${which}`;
    const name = (node) => aliasOf(node) ?? node;
    const told = ({ from, to: target }) =>
        from === null ? `leader moves to ${name(target)}` : `replica moves from ${name(from)} to ${name(target)}`;
    const items = moves.slice(0, LISTED).map((move) => h('li', null, shard(move.shard), ' ', told(move)));
    return h('details', null, h('summary', null, few), h('ul', { class: 'moves' }, items));
}
