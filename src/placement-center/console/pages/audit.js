// Who changed what.

import { h } from '../dom.js';
import { field, filter } from '../form.js';
import { part, pager } from '../pager.js';
import { mark, notice } from '../parts.js';
import { table } from '../table.js';
import { clock, count } from '../words.js';

/** Entries that are looked through; the center tells of no more. */
const KNOWN = 1_000;

/** What the log does not have, which an empty list would otherwise deny. */
const LEFT_OUT =
    'Left out: reads, values, and the changes of keys that programs make through gRPC or the JSON gateway, ' +
    'unless they are denied. Of many denials for one user, one a second is shown.';

/**
 * The mark of an entry's outcome.
 * @param {{done: boolean, unknown: boolean}} entry
 */
function result({ done, unknown }) {
    if (unknown) return mark('unknown', 'warn');
    return done ? mark('done', 'good') : mark('refused', 'bad');
}

export default {
    title: 'Audit log',
    every: 5_000,

    load(visit) {
        return visit.get(`/v1/audit?limit=${KNOWN}`);
    },

    view({ entries, missing }, visit) {
        const { text = '' } = visit.values;
        const wanted = text.toLowerCase();
        const found = entries.filter((entry) =>
            `${entry.who} ${entry.address} ${entry.what}`.toLowerCase().includes(wanted),
        );
        const { rows, next } = part(visit, found);
        const hint = { placeholder: 'user, address or change' };
        const searched = entries.length >= KNOWN ? ` among the last ${count(KNOWN)}` : '';
        return [
            filter(field('Search', text, (value) => visit.filter({ text: value }), hint)),
            missing.map(({ member, reason }) => notice('warn', `Entries of member ${member} are missing: ${reason}`)),
            table({
                label: 'Changes, newest first',
                rows,
                key: (entry) => `${entry.time} ${entry.member} ${entry.what}`,
                none: text ? `No matching entries${searched}.` : 'No changes yet.',
                columns: [
                    { name: 'Time', cell: (entry) => h('time', null, entry.time ? clock(Date.parse(entry.time)) : '') },
                    { name: 'User', cell: ({ who }) => h('b', null, who) },
                    { name: 'Address', cell: ({ address }) => h('small', null, address) },
                    { name: 'Action', cell: ({ what }) => what },
                    { name: 'Result', cell: result },
                    { name: 'Member', align: 'number', cell: ({ member }) => member },
                ],
            }),
            pager(visit, next),
            h('p', { class: 'dim' }, LEFT_OUT),
            entries.length >= KNOWN &&
                h('p', { class: 'more' }, `For entries before the last ${count(KNOWN)}, see each member’s audit.log.`),
        ];
    },
};
