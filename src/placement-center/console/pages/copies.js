// @ts-check
// Work that copies replicas: its progress, the copy rate, and pausing.

import { change } from '../api.js';
import { acting } from '../dialog.js';
import { h } from '../dom.js';
import { number } from '../form.js';
import { intentNotice, notice, problem, section } from '../parts.js';
import { bytes, count, rounded } from '../words.js';

/**
 * @typedef {import('../visit.js').Visit} Visit
 * @typedef {import('./attention.js').Intent} Intent
 * @typedef {{ intents?: Intent[], values?: Record<string, string>, error?: Error }} Copies
 */

const COPY_RATE = 'placement.copy_rate';
const MOVES_PAUSED = 'placement.moves_paused';
const MIB = 1024 * 1024;
const RATE_MIN_MIB = 0.001;
const LISTED = 10;
const WITHOUT_COPIES = ['maintenance', 'rolling_restart'];
const UNFINISHED = ['progressing', 'blocked'];

/**
 * @param {Visit} visit
 * @returns {Promise<Copies>}
 */
export async function loadCopies(visit) {
    const responses = await Promise.all(['intents', 'config'].map((name) => visit.look(`${visit.cluster}/${name}`)));
    return Object.assign({}, ...responses);
}

/**
 * @param {Copies} copies
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
export function copySection({ intents, values, error }, visit) {
    if (!intents || !values) return section('Copies', null, problem(error));
    const copying = intents.filter(({ kind }) => !WITHOUT_COPIES.includes(kind));
    const work = UNFINISHED.flatMap((wanted) => copying.filter(({ state }) => state === wanted));
    const isPaused = values[MOVES_PAUSED] === 'true';
    const rate = Number(values[COPY_RATE]) || null;
    const limit = h('span', { class: 'dim' }, rate ? `At most ${bytes(rate)}/s per broker` : 'No cluster-wide limit');
    return section(
        'Copies',
        [limit, rateButton(rate, visit), pauseButton(isPaused, visit)],
        isPaused && notice('warn', 'Moves are paused, so lost replicas are not replaced.'),
        work.length > 0 ? work.slice(0, LISTED).map(intentNotice) : h('p', { class: 'none' }, 'Nothing to copy.'),
        work.length > LISTED && h('p', { class: 'more' }, `And ${count(work.length - LISTED)} more.`),
    );
}

/**
 * @param {number | null} rate
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
function rateButton(rate, visit) {
    const optional = { required: false, step: 'any', min: RATE_MIN_MIB, placeholder: 'unlimited' };
    const question = {
        title: 'Copy rate',
        text: 'Limits what each broker copies in, and out, unless it has a rate of its own. Running copies follow it.',
        fields: [number('rate', 'MiB per second', rate && Math.max(rounded(rate / MIB), RATE_MIN_MIB), optional)],
        confirm: 'Save',
        // The field is rounded, so an untouched one must not be saved.
        run: (/** @type {unknown} */ _, /** @type {{ rate?: string }} */ { rate: wanted }) =>
            wanted === undefined
                ? undefined
                : save(visit, { [COPY_RATE]: wanted ? String(Math.round(Number(wanted) * MIB)) : null }),
    };
    return acting(visit)('Copy rate', question, 'The copy rate was changed.');
}

/**
 * @param {boolean} isPaused
 * @param {Visit} visit
 * @returns {HTMLElement}
 */
function pauseButton(isPaused, visit) {
    const verb = isPaused ? 'Resume' : 'Pause';
    const question = {
        title: `${verb} moves?`,
        text: isPaused ? 'Copies and repairs continue.' : 'This also stops repairs. Failovers go on.',
        confirm: verb,
        run: () => save(visit, { [MOVES_PAUSED]: isPaused ? null : 'true' }),
    };
    return acting(visit)(`${verb} moves`, question, `Moves were ${isPaused ? 'resumed' : 'paused'}.`);
}

/**
 * @param {Visit} visit
 * @param {Record<string, string | null>} values
 * @returns {Promise<unknown>}
 */
function save(visit, values) {
    return change('PATCH', `${visit.cluster}/config`, { values });
}
