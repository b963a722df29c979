// Keys as folders of a file system, `/` between them. Not all that is in a large folder is read to show what comes behind
// it, so that millions of keys in a few folders are a short list.

import { escaped, name } from '../bytes.js';

/** Keys that are asked for at once, rows of a page, and questions for one. */
const ASKED = 200;
const ROWS = 100;
const QUESTIONS_MAX = 30;

/** Keys of one folder after which the rest of it is skipped. */
const LARGE = 100;

/** Behind every text that begins like this. */
const LAST = '%FF%FF%FF%FF';

/**
 * A page of what is in a folder: rows with an `item`, or with a `folder`, its `size` and whether it may hold `more`.
 * `next` is for the pager.
 */
export async function folders(visit) {
    const { prefix = '', label } = visit.values;
    const search = label ? `&label=${encodeURIComponent(label)}` : '';
    const rows = new Map();
    let { after = '' } = visit.values;
    for (let asked = 0; asked < QUESTIONS_MAX; asked += 1) {
        const wanted = `keys_only=true&limit=${ASKED}&prefix=${encodeURIComponent(prefix)}&after=${after}`;
        const { items, more } = await visit.get(`/v1/kv?${wanted}${search}`);
        for (const item of items) {
            const folder = folderOf(item, prefix);
            const key = folder ?? item.key_base64;
            if (!rows.has(key) && rows.size === ROWS) return { rows: [...rows.values()], next: `?after=${after}` };
            add(rows, key, folder, item);
            after = escaped(name(item));
        }
        if (!more) return { rows: [...rows.values()], next: null };
        const last = [...rows.values()].at(-1);
        if (last.size >= LARGE) {
            last.more = true;
            after = encodeURIComponent(last.folder) + LAST;
        }
    }
    return { rows: [...rows.values()], next: `?after=${after}` };
}

/** The folder that a key is in, as seen from another; null: it is in that one. */
function folderOf({ key }, prefix) {
    const end = key?.indexOf('/', prefix.length) ?? -1;
    return end < 0 ? null : key.slice(0, end + 1);
}

/** A folder with one key is shown as that key. */
function add(rows, key, folder, item) {
    const row = rows.get(key);
    if (row) rows.set(key, { folder, size: (row.size ?? 1) + 1 });
    else rows.set(key, { item });
}
