// @ts-check
// What a dialog looks up before it changes something.

import { post } from '../api.js';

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
