// Leases: what lives only as long as somebody renews it.

import { change, path } from '../api.js';
import { legible, name } from '../bytes.js';
import { choose, detail } from '../detail.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { paged, pager } from '../pager.js';
import { bar, facts, link } from '../parts.js';
import { table } from '../table.js';
import { to } from '../visit.js';
import { count, plural, span } from '../words.js';

/** Keys of a lease that are listed. */
const LISTED = 200;

export default {
    title: 'Leases',
    every: 2_000,

    async load(visit) {
        const { lease } = visit.values;
        const [page, chosen] = await Promise.all([
            paged(visit, '/v1/leases'),
            lease && visit.look(`${path`/v1/leases/${lease}`}?keys`),
        ]);
        return { page, chosen };
    },

    view({ page, chosen }, visit) {
        return [
            page.count > 0 && h('p', { class: 'summary', 'data-key': 'summary' }, plural(page.count, 'lease')),
            chosen && about(chosen, visit),
            list(page.leases, visit),
            pager(visit, page.next),
        ];
    },
};

function list(leases, visit) {
    return table({
        label: 'Leases',
        small: true,
        rows: leases,
        key: ({ id }) => id,
        none: 'There are no leases.',
        chosen: ({ id }) => id === visit.values.lease,
        columns: [
            { name: 'Lease', cell: ({ id }) => choose(visit, 'lease', id, id, { kind: 'key' }) },
            { name: 'Time to live', align: 'number', cell: ({ ttl }) => span(ttl * 1_000) },
            { name: 'Keys', align: 'number', cell: ({ keys }) => count(keys) },
        ],
    });
}

function about(told, visit) {
    const { lease } = visit.values;
    const ending = ({ keys }) => ({
        title: `Revoke lease ${lease}?`,
        text: [
            keys.length > 0 ? `Its ${plural(keys.length, 'key')} will be deleted.` : 'It has no keys.',
            'Locks, names, leaderships and service instances that it owns end too.',
        ],
        confirm: 'Revoke lease',
        danger: true,
        run: () => change('DELETE', path`/v1/leases/${lease}`),
        goOn: () => visit.set({ lease: undefined }),
    });
    return detail(visit, {
        name: 'lease',
        title: `Lease ${lease}`,
        told,
        tools: (one) => acting(visit)('Revoke', ending(one), 'The lease was revoked.', { kind: 'danger' }),
        view: ({ remaining_ms: left, ttl, keys }) => [
            facts([
                ['Remaining', span(left), bar(left / (ttl * 1_000))],
                ['Time to live', span(ttl * 1_000)],
            ]),
            keysOf(keys),
        ],
    });
}

function keysOf(keys) {
    const item = (key) => h('li', null, link(legible(key), to('keys', { key: name(key) })));
    return [
        h('ul', { class: 'key' }, keys.slice(0, LISTED).map(item)),
        keys.length > LISTED &&
            h('p', { class: 'more' }, `The first ${LISTED} of ${count(keys.length)} keys are shown.`),
    ];
}
