// What all brokers were told at once, and what each has made of it.

import { post } from '../api.js';
import { choose, detail } from '../detail.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { number } from '../form.js';
import { broker } from '../links.js';
import { facts, mark, section } from '../parts.js';
import { table } from '../table.js';
import { clock, count } from '../words.js';

/** The center keeps as many. */
const KEPT = 100;

export default {
    title: 'Broadcasts',
    ofBrokers: true,
    every: 2_000,

    async load(visit) {
        const { broadcasts } = await visit.get(`${visit.cluster}/broadcasts?limit=${KEPT}`);
        return broadcasts.sort((one, other) => other.id - one.id);
    },

    view(broadcasts, visit) {
        const chosen = broadcasts.find(({ id }) => String(id) === visit.values.broadcast);
        return [
            section(
                'Recent broadcasts',
                acting(visit)('New broadcast', telling(visit), 'Broadcast sent.', { kind: 'primary' }),
                chosen && about(chosen, visit),
                list(broadcasts, visit),
            ),
        ];
    },
};

function list(broadcasts, visit) {
    return table({
        label: 'Broadcasts, newest first',
        rows: broadcasts,
        key: ({ id }) => id,
        none: 'No broadcasts.',
        chosen: ({ id }) => String(id) === visit.values.broadcast,
        columns: [
            { name: 'Subject', cell: ({ id, subject }) => choose(visit, 'broadcast', String(id), subject) },
            { name: 'Sent', cell: (told) => clock(told.published_ms) },
            { name: 'State', cell: state },
            { name: 'Applied', align: 'number', cell: ({ applied }) => count(applied.length) },
            { name: 'Failed', align: 'number', cell: ({ failed }) => count(failed.length) },
            { name: 'Pending', align: 'number', cell: ({ pending }) => count(pending.length) },
        ],
    });
}

function state({ closed, applied, failed, pending }) {
    if (applied.length + failed.length + pending.length === 0) return mark('no brokers');
    if (!closed) return mark('in progress', 'busy');
    if (failed.length + pending.length === 0) return mark('applied', 'good');
    return mark('incomplete', 'bad');
}

function about(told, visit) {
    const { applied, failed, pending, closed } = told;
    const rows = [
        ...failed.map(({ node, error }) => ({ node, word: 'failed', kind: 'bad', error })),
        ...pending.map((node) => ({ node, word: closed ? 'timed out' : 'no response yet', kind: 'warn' })),
        ...applied.map((node) => ({ node, word: 'applied', kind: 'good' })),
    ];
    const receipts = table({
        label: 'Result per broker',
        small: true,
        rows,
        key: ({ node }) => node,
        none: 'There were no brokers.',
        columns: [
            { name: 'Broker', cell: ({ node }) => broker(node) },
            { name: 'Result', cell: ({ word, kind, error }) => [mark(word, kind), ' ', error] },
        ],
    });
    return detail(visit, {
        name: 'broadcast',
        title: told.subject,
        told,
        view: ({ payload, published_ms: published, until_ms: until }) => [
            facts([
                ['Sent', clock(published)],
                [closed ? 'Deadline was' : 'Deadline', clock(until)],
            ]),
            payload && h('pre', { tabindex: 0, 'aria-label': 'Payload' }, payload),
            receipts,
        ],
    });
}

function telling(visit) {
    return {
        title: 'New broadcast',
        text: 'Each broker reports success or failure. The brokers define what a subject means.',
        fields: [
            { name: 'subject', label: 'Subject', required: true },
            { name: 'payload', label: 'Payload', lines: 4 },
            number('seconds', 'Timeout (seconds)', 30, { max: 86_400 }),
        ],
        confirm: 'Send',
        run: ({ subject, payload, seconds }) =>
            post(`${visit.cluster}/broadcasts`, { subject, payload, timeout_ms: Number(seconds) * 1_000 }),
        goOn: ({ id }) => visit.set({ broadcast: String(id) }),
    };
}
