// @ts-check
// What a dialog looks up before it changes something.

import { get, post } from '../api.js';
import { h } from '../dom.js';
import { notice, sentence } from '../parts.js';

/**
 * The meaning and the harm of a change of a topic, as the center foresees them.
 * @param {string} topic Its URL.
 * @param {object} update
 * @param {boolean} [isNew]
 * @returns {Promise<object>}
 */
export async function previewChange(topic, update, isNew = false) {
    try {
        return await post(`${topic}/preview${isNew ? '?new=true' : ''}`, update);
    } catch (error) {
        // A user may be allowed to create topics, but not to change them.
        if (isNew && /** @type {{ status?: number }} */ (error).status === 403) return {};
        throw error;
    }
}

/**
 * A dialog's `check` that the thing at `url` still has the `shown` value in each of these fields.
 * @param {string} url
 * @param {Record<string, unknown>} shown
 * @param {string} otherwise What has happened if it has not.
 * @returns {() => Promise<void>}
 */
export function unchanged(url, shown, otherwise) {
    return async () => {
        const current = /** @type {Record<string, unknown>} */ (await get(url));
        const isSame = (/** @type {string} */ field) => JSON.stringify(current[field]) === JSON.stringify(shown[field]);
        if (Object.keys(shown).every(isSame)) return;
        throw new Error(`${otherwise} since this dialog was opened. Nothing was changed: close it and look again.`);
    };
}

/**
 * A dialog's `check` that the topic at `url` is still the one that was shown.
 * @param {string} url
 * @param {{ id: number, name: string }} topic
 * @returns {() => Promise<void>}
 */
export function sameTopic(url, { id, name }) {
    return unchanged(url, { id }, `"${name}" was deleted and created again`);
}

/**
 * A dialog's `preview` that names what depends on its subject. The dialog cannot be confirmed before that.
 * @param {() => Promise<unknown[]>} load Resolves with a line for each dependent; empty ones are left out.
 * @returns {(form: HTMLFormElement, setReady: (isReady: boolean) => void) => HTMLElement}
 */
export function dependents(load) {
    return (_, setReady) => {
        const element = h('div', { class: 'preview', role: 'status' }, h('small', null, 'Looking up what uses it …'));
        const unknown = (/** @type {Error} */ error) => [sentence(`What depends on it is unknown: ${error.message}`)];
        const draw = (/** @type {unknown[]} */ found) => {
            const lines = found.filter(Boolean).map((line) => h('p', null, line));
            element.replaceChildren(...(lines.length > 0 ? [notice('warn', h('div', null, lines))] : []));
            setReady(true);
        };
        setReady(false);
        load().catch(unknown).then(draw);
        return element;
    };
}
