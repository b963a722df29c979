// @ts-check
// Long tables that can be searched and sorted, with problems first. The search and the order are kept in the URL.

import { h } from './dom.js';
import { input } from './form.js';
import { pager, part } from './pager.js';
import { table } from './table.js';
import { count } from './words.js';

/** @typedef {import('./visit.js').Visit} Visit */
/**
 * @template Row
 * @typedef {object} Listing
 * @property {string} label
 * @property {Row[]} rows
 * @property {{ name: string, sort?: string, value?: (row: Row) => string | number }[]} columns
 * @property {(row: Row) => string | number} key
 * @property {(row: Row) => unknown[]} words What a search looks through.
 * @property {string} none
 * @property {(row: Row) => boolean} [chosen]
 */

/** How long typing must pause before a search starts. */
const PAUSE_MS = 200;
const NATURAL = new Intl.Collator('en', { numeric: true });

/** @type {number | undefined} */
let typing;

/**
 * @param {Visit} visit
 * @param {string} placeholder
 * @returns {HTMLElement}
 */
export function searchField(visit, placeholder) {
    const oninput = (/** @type {{ target: HTMLInputElement }} */ { target }) => {
        clearTimeout(typing);
        typing = setTimeout(() => visit.signal.aborted || visit.filter({ search: target.value.trim() }), PAUSE_MS);
    };
    const field = { name: 'search', label: 'Search', kind: 'search', hint: null, options: null, lines: null };
    return input({ ...field, value: visit.values.search ?? '', placeholder, oninput });
}

/**
 * The order that the URL asks for. Choosing the same column again reverses it.
 * @param {Visit} visit
 * @returns {{ sort: string, direction: string, choose: (name: string) => Promise<void> }}
 */
export function sorting(visit) {
    const { sort = 'problem', descending } = visit.values;
    return {
        sort,
        direction: descending ? 'descending' : 'ascending',
        choose: (name) => visit.filter({ sort: name, descending: name === sort && !descending ? 'true' : undefined }),
    };
}

/**
 * The rows that have every word of the search.
 * @template Row
 * @param {Row[]} rows
 * @param {(row: Row) => unknown[]} words
 * @param {Visit} visit
 * @returns {Row[]}
 */
export function matching(rows, words, visit) {
    const wanted = String(visit.values.search ?? '').toLowerCase();
    return rows.filter((row) => {
        const text = words(row).filter(Boolean).join(' ').toLowerCase();
        return wanted.split(' ').every((word) => text.includes(word));
    });
}

/**
 * Searches, sorts and pages a list that came whole.
 * @template Row
 * @param {Visit} visit
 * @param {Listing<Row>} list
 * @returns {unknown[]}
 */
export function listing(visit, { rows: all, words, none, ...others }) {
    const found = matching(all, words, visit);
    const order = sorting(visit);
    const value = others.columns.find(({ sort }) => sort === order.sort)?.value;
    if (value) found.sort((one, other) => compare(value(one), value(other)));
    if (visit.values.descending) found.reverse();
    const { rows, next } = part(visit, found);
    const shown = { chosen: null, small: false, ...others, rows, none: all.length > 0 ? 'Nothing matches.' : none };
    return [
        Boolean(visit.values.search) &&
            h('p', { class: 'summary' }, `${count(found.length)} of ${count(all.length)} match`),
        table({ ...shown, sorting: order }),
        pager(visit, next),
    ];
}

/**
 * @param {string | number} one
 * @param {string | number} other
 * @returns {number}
 */
function compare(one, other) {
    return typeof one === 'number' ? one - Number(other) : NATURAL.compare(one, String(other));
}
