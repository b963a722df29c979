// What moves in a cluster: plans, which wait for somebody's word, and operators, each the change of one shard.

import { change, query } from '../api.js';
import { acting } from '../dialog.js';
import { choice } from '../form.js';
import { section } from '../parts.js';
import { copySection, loadCopies } from './copies.js';
import { foreseen, idle, wondering } from './forecast.js';
import { LISTED, operatorTable } from './operators.js';
import { making, planTable, planned, withMovesLeft } from './plans.js';

const SHOWN = [
    ['yes', 'running'],
    ['no', 'all'],
];

export default {
    title: 'Moves',
    ofBrokers: true,
    every: 2_000,

    async load(visit) {
        const { plan, running } = visit.values;
        const filter = query({ running: running === 'no' ? undefined : 'true', limit: LISTED });
        const [summary, { plans }, { operators }, chosen, nodes, copies] = await Promise.all([
            visit.get(visit.cluster),
            visit.get(`${visit.cluster}/plans`),
            visit.get(`${visit.cluster}/operators${filter}`),
            plan && visit.look(`${visit.cluster}/plans/${encodeURIComponent(plan)}`),
            visit.brokers(),
            loadCopies(visit),
        ]);
        return { summary, plans, operators, chosen, nodes, copies };
    },

    view({ summary, plans, operators, chosen, nodes, copies }, visit) {
        const act = acting(visit);
        const running = visit.values.running ?? 'yes';
        return [
            chosen && planned(chosen, visit),
            visit.kept.foreseen && foreseen(visit),
            visit.kept.made?.id === null && idle(visit),
            copySection(copies, visit),
            section(
                'Plans',
                [
                    balance(summary, act, visit),
                    act('What if …', wondering(nodes, visit), null, { disabled: nodes.length === 0 }),
                    act('New plan', making(visit), 'The plan was computed.', { kind: 'primary' }),
                ],
                planTable(plans.map((plan) => withMovesLeft(plan, copies.intents)), visit),
            ),
            section(
                'Operators',
                choice('Show', SHOWN, running, (value) => visit.set({ running: value })),
                operatorTable(operators, running === 'yes', visit),
            ),
        ];
    },
};

/** Who evens out the load. Lost copies are replaced and drained brokers emptied in any case. */
function balance({ balance: now }, act, visit) {
    const set = (next) => () => change('PUT', `${visit.cluster}/balance`, { balance: next });
    if (now === 'automatic') {
        const question = {
            title: 'Switch to manual balancing?',
            text: 'The center then rebalances only through plans that you approve.',
            confirm: 'Switch to manual',
            run: set('manual'),
        };
        return act('Balance manually', question, 'Balancing is manual.');
    }
    const question = {
        title: 'Switch to automatic balancing?',
        text: 'The center then creates and runs plans on its own.',
        confirm: 'Switch to automatic',
        run: set('automatic'),
    };
    return act('Balance automatically', question, 'Balancing is automatic.');
}
