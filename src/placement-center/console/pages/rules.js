// @ts-check
// A group's placement rules: how they are shown and edited.

import { change, get } from '../api.js';
import { previewChange } from './safeguards.js';

/** @typedef {Partial<Record<(typeof RULES)[number]['key'], string[]>>} Rules */

const RULES = /** @type {const} */ ([
    { key: 'require', label: 'Required labels', hint: 'Separated by commas, such as tier=ssd' },
    { key: 'forbid', label: 'Forbidden labels', hint: 'Separated by commas, such as tenant=a' },
    { key: 'leader_zones', label: 'Preferred zones for leaders', hint: 'Separated by commas' },
]);

/**
 * The name and text of each rule that is set.
 * @param {Rules} rules
 * @returns {string[][]}
 */
export function describedRules(rules = {}) {
    return RULES.map(({ key, label }) => [label, (rules[key] ?? []).join(', ')]).filter(([, text]) => text);
}

/**
 * The dialog that replaces the rules of the group at the URL `group`.
 * @param {string} name
 * @param {string} group
 * @param {Rules} rules
 * @returns {object}
 */
export function editingRules(name, group, rules = {}) {
    const list = (/** @type {string} */ text) =>
        text
            .split(',')
            .map((item) => item.trim())
            .filter(Boolean);
    const wanted = async (/** @type {Record<string, string>} */ edited) => {
        const { rules: current } = /** @type {{ rules?: Rules }} */ (await get(group));
        const lists = Object.entries(edited).map(([key, text]) => [key, list(text)]);
        return { ...current, ...Object.fromEntries(lists) };
    };
    return {
        title: `Rules of ${name}`,
        text: 'Replicas that violate the rules move to brokers that satisfy them.',
        fields: RULES.map(({ key, label, hint }) => ({ name: key, label, hint, value: (rules[key] ?? []).join(', ') })),
        confirm: 'Save',
        review: async (/** @type {unknown} */ _, /** @type {Record<string, string>} */ edited) =>
            previewChange(group, { rules: await wanted(edited) }),
        run: async (/** @type {unknown} */ _, /** @type {Record<string, string>} */ edited) =>
            change('PUT', `${group}/rules`, await wanted(edited)),
    };
}
