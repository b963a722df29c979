// What happens in the center and to the brokers, as it happens.

import { h } from '../dom.js';
import { choice } from '../form.js';
import { loadNames } from '../names.js';
import { part, pager } from '../pager.js';
import { mark, sentence } from '../parts.js';
import { follow } from '../stream.js';
import { table } from '../table.js';
import { clock, count, plain } from '../words.js';

/** Events that stay on the page. */
const KEPT = 500;
/** The types of event by color. Routine ones have none. */
const KINDS = {
    bad: ['fenced', 'unavailable', 'unclean'],
    warn: ['missed', 'dropped', 'suspect', 'reopened', 'not_split', 'consumer_evicted', 'restart_stopped'],
    good: ['serving', 'trusted'],
};
/** Outcomes that share their type with routine ones. */
const OUTCOMES = { bad: / now leaderless$/, warn: / (timed out|removed by force|above the \w+ disk watermark)$/ };

export default {
    title: 'Events',
    every: 10_000,

    load(visit) {
        visit.kept.events ??= begin(visit);
        return visit.kept.events;
    },

    view(events, visit) {
        const { about = '' } = visit.values;
        const isLive = events.live && !visit.isOutdated;
        const names = [...new Set(events.list.map(({ cluster }) => cluster).filter(Boolean))].sort();
        const { rows, next } = part(
            visit,
            events.list.filter(({ cluster }) => !about || cluster === about),
        );
        return [
            h(
                'div',
                { class: 'filter', 'data-key': 'filter' },
                choice('Cluster', [['', 'all'], ...names.map((name) => [name, name])], about, (value) =>
                    visit.filter({ about: value }),
                ),
                h(
                    'p',
                    { class: 'live', role: 'status' },
                    mark(isLive ? 'live' : 'waiting', isLive ? 'good' : 'warn', events.problem),
                ),
            ),
            table({
                label: 'Events, newest first',
                rows,
                key: ({ number }) => number,
                none: isLive
                    ? 'No events since the center started. New events appear here live.'
                    : 'Waiting for the center …',
                columns: [
                    { name: 'Time', cell: ({ time }) => h('time', null, clock(time)) },
                    { name: 'Type', cell: (event) => mark(plain(event.kind), color(event)) },
                    { name: 'Cluster', cell: ({ cluster }) => cluster ?? 'center' },
                    { name: 'Event', cell: ({ text, cluster }) => sentence(text, cluster) },
                    { name: 'Revision', align: 'number', cell: ({ revision }) => (revision ? count(revision) : '') },
                ],
            }),
            pager(visit, next),
        ];
    },
};

function color({ kind, text }) {
    return Object.keys(KINDS).find((name) => KINDS[name].includes(kind) || OUTCOMES[name]?.test(text));
}

function begin(visit) {
    const events = { list: [], live: false, problem: null };
    let number = 0;
    /** A stream that resumes repeats the steps of restarts. */
    const steps = new Set();
    let drawing = false;
    // Many events may come at once; the page is drawn once for all of them.
    const draw = () => {
        if (drawing) return;
        drawing = true;
        requestAnimationFrame(() => {
            drawing = false;
            visit.draw();
        });
    };
    follow({
        signal: visit.signal,
        // From the oldest that is known.
        after: '0',
        told({ data }) {
            if (data.kind.startsWith('restart')) {
                const step = `${data.cluster} ${data.text}`;
                if (steps.has(step)) return;
                steps.add(step);
            }
            number += 1;
            if (data.cluster) loadNames(data.cluster).then(draw);
            // Who leads is said again whenever a stream begins, and that is no event of its own.
            const last = events.list.find(({ kind }) => kind === data.kind);
            if (data.kind === 'leader' && last?.text === data.text) return;
            events.list.unshift({ number, time: data.time_ms, ...data });
            events.list.sort((one, other) => other.time - one.time);
            events.list.splice(KEPT);
            draw();
        },
        state(word, error) {
            events.live = word === 'live';
            events.problem = error?.message;
            if (error?.asksWho) document.dispatchEvent(new CustomEvent('who', { detail: error }));
            draw();
        },
    });
    return events;
}
