// @ts-check
// A key's earlier versions, and what its last write changed.

import { escaped, name, raw } from '../bytes.js';
import { diff } from '../diff.js';
import { h } from '../dom.js';
import { link, problem, section } from '../parts.js';
import { table } from '../table.js';
import { bytes, count } from '../words.js';

/**
 * @typedef {import('../visit.js').Visit} Visit
 * @typedef {object} Version
 * @property {string | undefined} key
 * @property {string} key_base64
 * @property {string} value_base64
 * @property {number} version
 * @property {number} mod_revision
 * @typedef {{ items: Version[], error?: { code: string } }} Past
 */

/** Each takes one request. Choosing the oldest lists those before it. */
const LISTED = 10;

/**
 * A version and those before it, newest first.
 * @param {Version} newest
 * @param {Visit} visit
 * @returns {Promise<Past>}
 */
export async function loadVersions(newest, visit) {
    const kept = /** @type {{ past?: Past }} */ (visit.kept);
    if (kept.past && JSON.stringify(kept.past.items[0]) === JSON.stringify(newest)) return kept.past;
    const items = [newest];
    while (items.length < Math.min(newest.version, LISTED)) {
        const revision = items[items.length - 1].mod_revision - 1;
        const url = `/v1/kv/${escaped(name(newest))}?revision=${revision}`;
        const older = /** @type {Version & Pick<Past, 'error'>} */ (await visit.look(url));
        if (older.error) return { items, error: older.error };
        items.push(older);
    }
    kept.past = { items };
    return kept.past;
}

/**
 * @param {Past} past
 * @param {(version: Version) => string} shown A version's value as the page shows it.
 * @param {Visit} visit
 * @returns {unknown[]}
 */
export function versions({ items, error }, shown, visit) {
    const [chosen, before] = items;
    const open = (/** @type {Version} */ item) => {
        const label = `Version ${count(item.version)}`;
        return item === chosen ? label : link(label, visit.at({ revision: item.mod_revision }));
    };
    const list = table({
        label: 'Versions',
        rows: items,
        small: true,
        none: null,
        key: (/** @type {Version} */ item) => item.version,
        chosen: (/** @type {Version} */ item) => item === chosen,
        columns: [
            { name: 'Version', cell: open },
            { name: 'Revision', align: 'number', cell: (/** @type {Version} */ it) => count(it.mod_revision) },
            { name: 'Size', align: 'number', cell: (/** @type {Version} */ it) => bytes(raw(it.value_base64).length) },
        ],
    });
    const changes = () => {
        if (before.value_base64 === chosen.value_base64) return 'The value is the same.';
        const [from, to] = [before, chosen].map(shown);
        return from === to ? 'The values differ only in white space, or after the part that is shown.' : diff(from, to);
    };
    const compacted = error?.code === 'compacted' && h('p', { class: 'more' }, 'Older versions were compacted.');
    return [
        before && section(`Changes from version ${count(before.version)}`, null, changes()),
        list,
        compacted || (error && problem(error)),
    ];
}
