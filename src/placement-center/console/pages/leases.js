// Leases: what lives only as long as somebody renews it.

import { change, path } from '../api.js';
import { legible, name } from '../bytes.js';
import { choose, detail } from '../detail.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { field, filter } from '../form.js';
import { paged, pager } from '../pager.js';
import { bar, facts, link, notice, section } from '../parts.js';
import { table } from '../table.js';
import { to } from '../visit.js';
import { count, listed, plural, span } from '../words.js';

/** Keys of a lease that are listed. */
const LISTED = 200;
const ONLY_ROOT = 'Only root may list all leases. Enter the ID of yours, or follow the link from its key or lock.';

export default {
    title: 'Leases',
    every: 2_000,

    async load(visit) {
        const { lease } = visit.values;
        const [page, chosen] = await Promise.all([
            paged(visit, '/v1/leases').catch((error) => (error.status === 403 ? {} : Promise.reject(error))),
            lease && loadLease(lease, visit),
        ]);
        return { page, chosen };
    },

    view({ page, chosen }, visit) {
        const open = (id) => visit.filter({ lease: id.toLowerCase() });
        const digits = { name: 'lease', pattern: '[0-9a-fA-F]{1,16}', placeholder: 'hexadecimal' };
        return [
            filter(field('Lease ID', visit.values.lease ?? '', open, digits)),
            page.count > 0 && h('p', { class: 'summary', 'data-key': 'summary' }, plural(page.count, 'lease')),
            chosen && about(chosen, visit),
            page.leases ? list(page.leases, visit) : h('p', { class: 'none' }, ONLY_ROOT),
            pager(visit, page.next),
        ];
    },
};

/** A lease with its keys, and with its entries in the clusters that the user may read. */
async function loadLease(id, visit) {
    const [lease, { clusters = [], incomplete, error }] = await Promise.all([
        visit.look(`${path`/v1/leases/${id}`}?keys`),
        visit.look('/v1/clusters'),
    ]);
    if (lease.error) return lease;
    const ownedIn = ({ cluster }) => visit.look(path`/v1/clusters/${cluster}/leases/${id}`);
    const lists = await Promise.all(clusters.map(ownedIn));
    const owned = lists.flatMap(({ entries = [] }, at) => entries.map((entry) => ({ ...entry, ...clusters[at] })));
    const isPartial = incomplete || error || lists.some((one) => one.error || one.count > one.entries.length);
    return { ...lease, owned, isPartial };
}

function entryName({ kind, name: named, instance }) {
    return instance === null ? `${kind} ${named}` : `instance ${instance} of ${named}`;
}

function ownedSection(owned, isPartial) {
    const href = ({ kind, name: named, cluster }) =>
        kind === 'instance' ? to('services', { cluster, service: named }) : to(`${kind}s`, { cluster, name: named });
    const entries = table({
        label: 'Entries of the lease',
        rows: owned,
        key: (entry) => `${entry.cluster} ${entryName(entry)}`,
        none: 'No lock, name, election or instance.',
        columns: [
            { name: 'Entry', cell: (entry) => link(entryName(entry), href(entry)) },
            { name: 'Cluster', cell: ({ cluster }) => cluster },
        ],
    });
    return section('Holds or waits for', null, entries, isPartial && notice('', 'It may own more than is shown.'));
}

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

/** What a revocation would also end, because the lease has gained it since `shown`. */
function gains(shown, current) {
    if (current.error) throw current.error;
    const added = (list, identify) => {
        const known = new Set(shown[list].map(identify));
        return current[list].filter((item) => !known.has(identify(item)));
    };
    const keys = added('keys', name).map(legible);
    const entries = added('owned', (entry) => `${entry.cluster} ${entryName(entry)}`).map(entryName);
    return [
        keys.length > 0 && `it has since gained ${plural(keys.length, 'key')}, which will be deleted: ${listed(keys)}`,
        entries.length > 0 && `it now also holds or waits for ${listed(entries)}`,
    ].filter(Boolean);
}

function about(told, visit) {
    const { lease } = visit.values;
    const ending = ({ keys, owned }) => ({
        title: `Revoke lease ${lease}?`,
        text: [
            keys.length > 0 ? `Its ${plural(keys.length, 'key')} will be deleted.` : 'It has no keys.',
            'Locks, names, leaderships and service instances that it owns end too.',
            owned.length > 0 && notice('warn', `It holds or waits for ${listed(owned.map(entryName))}.`),
        ],
        confirm: 'Revoke lease',
        danger: true,
        review: async () => ({ harms: gains({ keys, owned }, await loadLease(lease, visit)) }),
        run: () => change('DELETE', path`/v1/leases/${lease}`),
        goOn: () => visit.set({ lease: undefined }),
    });
    return detail(visit, {
        name: 'lease',
        title: `Lease ${lease}`,
        told,
        tools: (one) => acting(visit)('Revoke', ending(one), 'The lease was revoked.', { kind: 'danger' }),
        view: ({ remaining_ms: left, ttl, keys, owned, isPartial }) => [
            facts([
                ['Remaining', span(left), bar(left / (ttl * 1_000))],
                ['Time to live', span(ttl * 1_000)],
            ]),
            keysOf(keys),
            ownedSection(owned, isPartial),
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
