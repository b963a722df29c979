// Long lists, a page at a time. Which page is shown stands in the address, as the last entry of the page before.

import { query } from './api.js';
import { h } from './dom.js';
import { button } from './parts.js';

/** Entries of a page. */
const PAGE = 100;

/** Asks for the page of a list that is looked at. */
export function paged(visit, path, values) {
    const { after } = visit.values;
    const wanted = query({ ...values, limit: PAGE });
    // The server has escaped it, and it may be no text.
    return visit.get(path + wanted + (after ? `&after=${after}` : ''));
}

/** The page that is looked at of a list that came whole. */
export function part(visit, rows) {
    const after = Number(visit.values.after);
    const from = after < rows.length ? after : 0;
    const end = from + PAGE;
    return { rows: rows.slice(from, end), next: end < rows.length ? `?after=${end}` : null };
}

/** The way to other pages, below a list; `next` is the path of the page behind. */
export function pager(visit, next) {
    const { after } = visit.values;
    if (!next && !after) return null;
    // The pages that led here. Whoever came by a link has the first one alone.
    const before = (after && visit.kept.before) || [];
    const go = (page, trail) => () => {
        visit.kept.before = trail;
        return visit.set({ after: page });
    };
    const behind = next && /[?&]after=([^&]*)/.exec(next)[1];
    return h(
        'nav',
        { class: 'pager', 'data-key': 'pager', 'aria-label': 'Pagination' },
        button('First page', go(undefined, []), { disabled: !after }),
        button('Previous page', go(before.at(-1), before.slice(0, -1)), { disabled: before.length === 0 }),
        button('Next page', go(behind, [...before, after]), { disabled: !next }),
    );
}
