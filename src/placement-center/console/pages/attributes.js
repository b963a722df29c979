// @ts-check
// The labels and the deadline of a key: how they are shown, and the fields that set them.

import { clock } from '../words.js';

/**
 * @typedef {object} Attributes
 * @property {Record<string, string>} [labels]
 * @property {number} [expires_at_ms]
 * @property {number} [due_at_ms]
 */

/** @typedef {{ expire_after?: string, due_after?: string, labels?: string }} Entered */

export const DEADLINE_FIELDS = [
    { name: 'expire_after', label: 'Expire after, such as 30s' },
    { name: 'due_after', label: 'Or become due after' },
];

export const LABELS_FIELD = { name: 'labels', label: 'Labels, one NAME=VALUE on each line', lines: 2 };

/**
 * The labels of a key, each as `NAME=VALUE`.
 * @param {Attributes} item
 */
export function labelsOf({ labels = {} }) {
    return Object.entries(labels).map(([name, value]) => `${name}=${value}`);
}

/**
 * What happens to a key, and when; undefined if it has no deadline.
 * @param {Attributes} item
 */
export function deadlineOf({ expires_at_ms: expires, due_at_ms: due }) {
    if (expires !== undefined) return `expires ${clock(expires)}`;
    return due === undefined ? undefined : `due ${clock(due)}`;
}

/**
 * The query parameters for what was entered, each as `NAME=VALUE` and encoded.
 * @param {Entered} entered
 */
export function parametersOf({ expire_after: expire = '', due_after: due = '', labels = '' }) {
    const pairs = [['expire_after', expire.trim()], ['due_after', due.trim()]];
    for (const label of labels.split(/\r?\n/)) pairs.push(['label', label]);
    return pairs.filter(([, value]) => value).map(([name, value = '']) => `${name}=${encodeURIComponent(value)}`);
}
