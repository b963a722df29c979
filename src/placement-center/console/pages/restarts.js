// Restarts of a fleet: its brokers one after the other, as long as all goes well.

import { post } from '../api.js';
import { choose, detail } from '../detail.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { number } from '../form.js';
import { broker } from '../links.js';
import { bar, facts, mark, section, sentence } from '../parts.js';
import { table } from '../table.js';
import { clock, count, plural, span } from '../words.js';

/** Restarts that are listed. */
const LISTED = 100;
const KINDS = { running: 'busy', done: 'good', stopped: 'bad' };
const INTERRUPTED = 'Its turn had begun, so it may run the new version. Include it in a rollback.';
const FORGOTTEN = 'A member forgets this when it restarts. Check the brokers that are neither done nor pending.';

export default {
    title: 'Restarts',
    ofBrokers: true,
    every: 2_000,

    async load(visit) {
        const { restarts } = await visit.get(`${visit.cluster}/restarts?limit=${LISTED}`);
        return restarts.sort((one, other) => other.id - one.id);
    },

    view(restarts, visit) {
        const { restart } = visit.values;
        const chosen = restarts.find(({ id }) => String(id) === restart);
        const isBusy = restarts.some(({ state }) => state === 'running');
        const look = { kind: 'primary', disabled: isBusy, title: isBusy ? 'One restart at a time' : null };
        return [
            section(
                'Rolling restarts',
                acting(visit)('Restart brokers', starting(visit), 'The restart has started.', look),
                chosen && about(chosen, visit),
                list(restarts, visit),
            ),
        ];
    },
};

function status({ state, reason, blocked_by: blocker, left_out: leftOut }) {
    // The center's own reasons are stored, and keep their first wording.
    const text = blocker ?? reason?.replace(/^node (?=\d)/, 'broker ') ?? leftOut ?? '';
    return [blocker ? mark('blocked', 'warn') : mark(state, KINDS[state]), ' ', sentence(text)];
}

function current({ node, interrupted }) {
    return interrupted ? [broker(interrupted), ' ', mark('interrupted', 'warn')] : node && broker(node);
}

function list(restarts, visit) {
    return table({
        label: 'Restarts, newest first',
        rows: restarts,
        key: ({ id }) => id,
        none: 'No restarts.',
        chosen: ({ id }) => String(id) === visit.values.restart,
        columns: [
            { name: 'Restart', cell: ({ id }) => choose(visit, 'restart', String(id), `Restart ${id}`) },
            { name: 'State', cell: status },
            { name: 'Current', cell: current },
            { name: 'Done', align: 'number', cell: ({ done }) => count(done.length) },
            { name: 'Pending', align: 'number', cell: ({ waiting }) => count(waiting.length) },
            { name: '', align: 'tools', cell: (restart) => stop(restart, visit) },
        ],
    });
}

function about(told, visit) {
    const brokers = (nodes) => (nodes.length > 0 ? nodes.map((node) => [broker(node), ' ']) : 'none');
    return detail(visit, {
        name: 'restart',
        title: `Restart ${told.id}`,
        told,
        tools: (restart) => stop(restart, visit),
        view: ({ remedy, node, interrupted, since_ms: since, done, waiting, node_timeout_ms: patience }) => {
            const all = done.length + waiting.length + (node || interrupted ? 1 : 0);
            const isUnsure = told.state === 'stopped' && !interrupted;
            return facts([
                ['State', status(told), remedy && h('small', null, sentence(remedy))],
                ['Progress', `${count(done.length)} of ${plural(all, 'broker')}`, bar(done.length / all)],
                node && ['Current broker', broker(node), h('small', null, `since ${clock(since)}`)],
                interrupted && ['Interrupted', broker(interrupted), h('small', null, INTERRUPTED)],
                isUnsure && ['Interrupted', 'none known', h('small', null, FORGOTTEN)],
                ['Timeout per broker', span(patience)],
                ['Done', brokers(done)],
                ['Pending', brokers(waiting)],
            ]);
        },
    });
}

function stop({ id, state }, visit) {
    if (state !== 'running') return null;
    const question = {
        title: `Stop restart ${id}?`,
        text: 'The current broker finishes restarting. The remaining ones are not restarted.',
        fields: [{ name: 'reason', label: 'Reason', hint: 'Recorded for later reference' }],
        confirm: 'Stop restart',
        danger: true,
        run: ({ reason }) => post(`${visit.cluster}/restarts/${id}/stop`, { reason }),
    };
    return acting(visit)('Stop', question, `Restart ${id} was stopped.`, { kind: 'danger' });
}

function starting(visit) {
    const numbers = { pattern: '[0-9, ]*', placeholder: 'all serving', hint: 'Broker IDs, in restart order' };
    return {
        title: 'Restart brokers',
        text: [
            'One at a time, each broker transfers its leaderships and exits. Its supervisor must restart it.',
            'The next one starts once all partitions are fully replicated. If another broker fails, the restart stops.',
        ],
        fields: [
            { name: 'nodes', label: 'Brokers', ...numbers },
            number('minutes', 'Timeout per broker (minutes)', 10, { max: 1_440 }),
        ],
        confirm: 'Start',
        review: ({ nodes }) => ({ meanings: /\d/.test(nodes) ? [] : ['every serving broker will be restarted'] }),
        run: ({ nodes, minutes }) => {
            const chosen = nodes.split(/[, ]+/).filter(Boolean).map(Number);
            return post(`${visit.cluster}/restarts`, { nodes: chosen, node_timeout_ms: Number(minutes) * 60_000 });
        },
        goOn: ({ id }) => visit.set({ restart: String(id) }),
    };
}
