// One key: its value, the versions before, and how it is changed while others may change it too.

import { change, get, query, saveFile, write } from '../api.js';
import { dump, escaped, indented, legible, nameOfText, raw } from '../bytes.js';
import { detail } from '../detail.js';
import { acting } from '../dialog.js';
import { diff } from '../diff.js';
import { h } from '../dom.js';
import { editing } from '../form.js';
import { owner } from '../links.js';
import { button, facts, mark } from '../parts.js';
import { bytes, count } from '../words.js';
import { DEADLINE_FIELDS, LABELS_FIELD, deadlineOf, labelsOf, parametersOf } from './attributes.js';
import { versions } from './versions.js';

/** Bytes of a value that are shown at first. */
const SHOWN = 64 * 1024;

/** The key that is chosen, as the center has `told` of it. */
export function about(told, past, visit) {
    const { key, revision } = visit.values;
    const at = (other) => () => visit.set({ revision: other });
    return detail(visit, {
        name: 'key',
        title: told.error ? key : h('code', null, legible(told)),
        told,
        always: revision && button('Latest version', at(undefined)),
        tools: (item) => [
            item.version > 1 && !past && button('Versions', () => visit.set({ versions: 'true' })),
            button('Download', () => saveFile(new Blob([raw(item.value_base64)]), fileName(item))),
            !revision && changes(item, visit),
        ],
        view: (item) => {
            const value = raw(item.value_base64);
            const limit = visit.values.whole ? Infinity : SHOWN;
            const showAll = button('Show all', () => visit.set({ whole: 'true' }));
            return [
                facts([
                    ['Size', bytes(value.length)],
                    ['Version', count(item.version), ' ', revision && mark('old', 'warn')],
                    ['Created at revision', count(item.create_revision)],
                    ['Modified at revision', count(item.mod_revision)],
                    deadlineOf(item)
                        ? ['Deadline', deadlineOf(item)]
                        : ['Lease', item.lease ? owner(item) : 'none, never expires'],
                    ['Labels', item.labels ? labelsOf(item).map((label) => [h('code', null, label), ' ']) : 'none'],
                ]),
                h(
                    'pre',
                    { class: item.value === undefined && 'dump', tabindex: 0, 'aria-label': 'Value' },
                    shown(item, value, limit),
                ),
                value.length > limit && h('p', { class: 'more row' }, `The first ${bytes(SHOWN)} are shown.`, showAll),
                past && versions(past, (version) => shown(version, raw(version.value_base64), limit), visit),
            ];
        },
    });
}

/** Text as it is, JSON in lines, anything else in hexadecimal. */
function shown({ value: text }, value, limit) {
    if (text === undefined) return dump(value.slice(0, limit));
    return value.length <= limit ? indented(text) : new TextDecoder().decode(value.slice(0, limit));
}

function fileName({ key }) {
    return key?.split('/').findLast((part) => /\w/.test(part)) ?? 'value';
}

function changes(item, visit) {
    const act = acting(visit);
    const { key } = visit.values;
    const condition = { 'if-match': String(item.mod_revision) };
    const removal = {
        title: 'Delete this key?',
        text: [h('p', null, h('code', null, legible(item))), 'It is deleted only if it has not changed meanwhile.'],
        confirm: 'Delete',
        danger: true,
        run: () => explained(change('DELETE', `/v1/kv/${escaped(key)}`, undefined, condition)),
        goOn: () => visit.set({ key: undefined }),
    };
    const timing = {
        title: 'Set the deadline',
        text: [h('p', null, h('code', null, legible(item))), 'Leave both fields empty to remove the deadline.'],
        fields: DEADLINE_FIELDS,
        confirm: 'Save',
        run(entered) {
            const wanted = parametersOf(entered).join('&') || 'never=true';
            return explained(change('PATCH', `/v1/kv/${escaped(key)}?${wanted}`, undefined, condition));
        },
    };
    const canEdit = item.value !== undefined;
    return [
        canEdit && act('Edit', writing(visit, key, item), written, editing(item.value)),
        !item.lease && act('Deadline', timing, written),
        act('Delete', removal, 'The key was deleted.', { kind: 'danger' }),
    ];
}

export function written({ revision }) {
    return `Written at revision ${count(revision)}.`;
}

/** Writes a new key, or another value of one that nobody else has changed meanwhile. */
export function writing(visit, named, item) {
    /** The version that a write replaces. After a conflict, that is the other writer's, which is then shown. */
    let base = item;
    const value = { name: 'value', label: 'Value', lines: 10, value: item?.value ?? '' };
    return {
        title: item ? 'Edit value' : 'New key',
        text: item && h('p', null, h('code', null, legible(item))),
        fields: item
            ? [value]
            : [{ name: 'key', label: 'Key', value: named, required: true }, value, LABELS_FIELD, ...DEADLINE_FIELDS],
        confirm: item ? 'Save' : 'Create',
        review: () => ({ harms: base === item ? [] : ['saving undoes the change that was made in the meantime'] }),
        async run({ key: typed, value: text, ...entered }) {
            const key = item ? named : nameOfText(typed);
            // A plain put would take the labels, the deadline and the lease off. `only_value` needs data format 6.
            const kept = base?.labels || (base && deadlineOf(base)) ? { only_value: true } : { lease: base?.lease };
            const added = parametersOf(entered).join('&');
            const url = `/v1/kv/${escaped(key)}${added ? `?${added}` : query(kept)}`;
            const condition = base ? { 'if-match': String(base.mod_revision) } : { 'if-none-match': '*' };
            try {
                return { key, ...(await explained(write(url, text, condition), !item)) };
            } catch (error) {
                if (!item || !['precondition_failed', 'key_not_found'].includes(error.code)) throw error;
                base = await get(`/v1/kv/${escaped(key)}`).catch(unlessMissing);
                throw conflict(item, base);
            }
        },
        goOn: ({ key }) => visit.set({ key, revision: undefined }),
    };
}

function unlessMissing(error) {
    if (error.code !== 'key_not_found') throw error;
}

/** The error that shows what another writer has made of the value that is being edited. */
function conflict(edited, current) {
    const fate = current ? 'changed' : 'deleted';
    const error = new Error(`The key was ${fate} in the meantime. Your draft is kept above.`);
    if (!current) return error;
    const other = current.value ?? dump(raw(current.value_base64).slice(0, SHOWN));
    error.details = [
        h('b', null, 'The value now'),
        h('pre', { tabindex: 0, 'aria-label': 'The value now' }, other),
        ...(other === edited.value ? [] : [h('b', null, 'What was changed'), diff(edited.value, other)]),
    ];
    return error;
}

/** Says in words what a condition means that did not hold. */
async function explained(request, isNew = false) {
    try {
        return await request;
    } catch (error) {
        if (error.code === 'precondition_failed') {
            error.message = isNew ? 'A key of this name exists already.' : 'The key was changed in the meantime.';
            error.hint = isNew ? 'Choose another name, or edit that key.' : 'Close this dialog and review it.';
        }
        throw error;
    }
}
