// Tables.

import { h } from './dom.js';
import { button } from './parts.js';

/** Only a cell with such a word may break within words, or a narrow table would break the short ones too. */
const LONG_WORD = /\S{24}/;

/**
 * A column is `{ name, cell, align }`; `cell` makes the content from a row. On a narrow screen each row becomes a card,
 * unless the table is `small` enough to stay one; readers of screens need the roles to know it for a row still.
 * With `sorting` from listing.js, the heading of a column that has a `sort` name sorts by it.
 */
export function table({ label, columns, rows, key, none, chosen, small, ...more }) {
    const { sorting } = more;
    if (rows.length === 0) return h('p', { class: 'none' }, none);
    const heading = ({ name, align, sort }) => {
        const properties = { role: 'columnheader', scope: 'col', class: align };
        if (sorting && sort) {
            const sorter = button(name, () => sorting.choose(sort), { kind: 'quiet' });
            return h('th', { ...properties, 'aria-sort': sort === sorting.sort && sorting.direction }, sorter);
        }
        return h('th', properties, name || h('span', { class: 'spoken' }, 'Actions'));
    };
    const cell = ({ name, align, cell: made }, row) => {
        const element = h('td', { role: 'cell', class: align, 'data-label': name || null }, together(made(row)));
        if (!align && LONG_WORD.test(element.textContent)) element.classList.add('long');
        return element;
    };
    const line = (row) => {
        const properties = { role: 'row', 'data-key': `row ${key(row)}`, class: chosen?.(row) && 'chosen' };
        const cells = columns.map((column) => cell(column, row));
        return h('tr', properties, cells);
    };
    return h(
        'div',
        { class: small ? 'scroll small' : 'scroll' },
        h(
            'table',
            { role: 'table', 'aria-label': label },
            h('thead', { role: 'rowgroup' }, h('tr', { role: 'row' }, columns.map(heading))),
            h('tbody', { role: 'rowgroup' }, rows.map(line)),
        ),
    );
}

/** Parts of a cell are kept together, so that a card has them on one side. */
function together(content) {
    const parts = [content].flat(Infinity).filter((part) => part || part === 0);
    return parts.length > 1 ? h('div', null, parts) : parts;
}
