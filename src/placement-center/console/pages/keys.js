// Browses keys, folder by folder.

import { escaped, legible, name } from '../bytes.js';
import { query } from '../api.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { beginning, field, filter } from '../form.js';
import { pager } from '../pager.js';
import { link, mark } from '../parts.js';
import { table } from '../table.js';
import { count, plural } from '../words.js';
import { deadlineOf, labelsOf } from './attributes.js';
import { folders } from './folders.js';
import { about, writing, written } from './key.js';
import { loadOwnAccess, ownAccess } from './own.js';
import { loadVersions } from './versions.js';

export default {
    title: 'Keys',
    every: 5_000,

    async load(visit) {
        const { key, revision, versions } = visit.values;
        const [page, item] = await Promise.all([
            folders(visit).catch(onlySome),
            key && visit.look(`/v1/kv/${escaped(key)}${query({ revision })}`),
        ]);
        const own = page.refused && (await loadOwnAccess(visit));
        return { page, item, own, past: versions && item?.version && (await loadVersions(item, visit)) };
    },

    view({ page, item, own, past }, visit) {
        const { prefix = '', label = '' } = visit.values;
        const add = acting(visit)('New key', writing(visit, prefix), written, { kind: 'primary' });
        const labeled = field('Label', label, (value) => visit.filter({ label: value }), {
            placeholder: 'NAME=VALUE',
            pattern: '[^=]+=.*',
        });
        return [
            filter(beginning(visit), labeled, add),
            item && about(item, past, visit),
            prefix && crumbs(prefix, visit),
            list(page, prefix, visit),
            own && ownAccess(own),
            pager(visit, page.next),
        ];
    },
};

/** Who may read some keys alone has to be able to name them. */
function onlySome(error) {
    if (error.status !== 403) throw error;
    return { rows: [], refused: true };
}

function list({ rows, refused }, prefix, visit) {
    const unlabeled = visit.values.label && 'No keys have this prefix and this label.';
    const none = unlabeled || (prefix ? 'No keys match this prefix.' : 'There are no keys.');
    const marks = (item) => [item.lease && 'leased', deadlineOf(item), ...labelsOf(item)].filter(Boolean);
    const open = ({ folder, item }) => {
        if (folder) {
            const href = visit.at({ prefix: folder, after: undefined });
            return h('a', { href, class: 'key' }, legible({ key: folder }));
        }
        return h('a', { href: visit.at({ key: name(item), revision: undefined }), class: 'key' }, legible(item));
    };
    const inside = ({ item, size, more }) => {
        if (item) return count(item.version);
        return more ? `${count(size)} keys or more` : plural(size, 'key');
    };
    return table({
        label: 'Keys',
        small: true,
        rows,
        key: ({ folder, item }) => folder ?? item.key_base64,
        none: refused ? 'You may not read all of these keys. Browse a prefix of yours.' : none,
        chosen: ({ item }) => item && name(item) === visit.values.key,
        columns: [
            { name: 'Key', cell: (row) => [open(row), row.item && marks(row.item).map((it) => [' ', mark(it)])] },
            { name: 'Version', align: 'number', cell: inside },
            { name: 'Revision', align: 'number', cell: ({ item }) => item && count(item.mod_revision) },
        ],
    });
}

/** The way back up from a folder. */
function crumbs(prefix, visit) {
    const parts = prefix.split(/(?<=\/)/);
    const go = (label, value) => link(label, visit.at({ prefix: value, after: undefined }));
    const step = (part, index) => {
        const isLast = index === parts.length - 1;
        const label = legible({ key: part });
        return [' › ', isLast ? label : go(label, parts.slice(0, index + 1).join(''))];
    };
    const properties = { class: 'crumbs key', 'data-key': 'crumbs', 'aria-label': 'Folders' };
    return h('nav', properties, go('all keys', undefined), parts.map(step));
}
