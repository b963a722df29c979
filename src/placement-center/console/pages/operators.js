// Operators: each the change of one shard, under way or ended lately.

import { post } from '../api.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { shard } from '../links.js';
import { aliasOf } from '../names.js';
import { mark, sentence } from '../parts.js';
import { table } from '../table.js';
import { clock, plain } from '../words.js';

/** Operators that are listed. */
export const LISTED = 100;
const KINDS = { running: 'busy', done: 'good', cancelled: '', expired: 'bad', obsolete: '' };

export function operatorTable(operators, running, visit) {
    const called = (node) => aliasOf(node) ?? node ?? '–';
    return [
        table({
            label: 'Operators',
            rows: operators,
            key: ({ id }) => id,
            none: running ? 'No running operators.' : 'No recent operators.',
            columns: [
                { name: 'Operator', cell: ({ id }) => id },
                { name: 'Partition', cell: (operator) => shard(operator.shard) },
                { name: 'Reason', cell: ({ kind, plan }) => plain(kind) + (plan === null ? '' : `, plan ${plan}`) },
                { name: 'Replica', cell: ({ from, to }) => `${called(from)} → ${called(to)}` },
                { name: 'State', cell: outcome },
                { name: 'Next', cell: ({ state, steps }) => state === 'running' && plain(steps[0]) },
                { name: 'Started', cell: (operator) => clock(operator.created_ms) },
                { name: '', align: 'tools', cell: (operator) => giveUp(operator, visit) },
            ],
        }),
        operators.length === LISTED && h('p', { class: 'more' }, `The newest ${LISTED} are shown.`),
    ];
}

function outcome({ state, reason }) {
    return [mark(state, KINDS[state]), ' ', sentence(reason ?? '')];
}

function giveUp({ id, shard: name, state }, visit) {
    if (state !== 'running') return null;
    const question = {
        title: `Cancel operator ${id}?`,
        text: `The partially built replica of ${name} is discarded.`,
        fields: [{ name: 'reason', label: 'Reason', hint: 'Recorded for later reference' }],
        confirm: 'Cancel operator',
        danger: true,
        run: ({ reason }) => post(`${visit.cluster}/operators/${id}/cancel`, { reason }),
    };
    return acting(visit)('Cancel', question, `Operator ${id} was cancelled.`);
}
