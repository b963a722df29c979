// Fields: those of a question, which are read when it is answered, and those above a list, which take effect at once.

import { h } from './dom.js';

const AS_WRITTEN = { spellcheck: 'false', autocapitalize: 'off' };

function labelled(label, control, { hint, kind = '' } = {}) {
    return h('label', { class: `field ${kind}` }, h('span', null, label), control, hint && h('small', null, hint));
}

/** A list to choose from, as `[value, label]`. */
function select(properties, options, chosen) {
    const option = ([value, text]) => h('option', { value, selected: value === chosen }, text);
    return h('select', properties, options.map(option));
}

/** How the lines of a text end, each way once. */
function lineEnds(text) {
    return [...new Set(text?.match(/\r\n|\r|\n/g))];
}

/** The button to a field with lines for a text. The browser keeps one way to end a line, and would damage others. */
export function editing(text) {
    const title = 'Mixed line endings would be lost by editing here';
    return lineEnds(text).length > 1 ? { disabled: true, title } : {};
}

/** A field of a question: a line, `lines` of text, a choice of `options`, or another `kind` of input. */
export function input({ name, label, hint, kind = 'text', value, options, lines, ...others }) {
    const properties = { name, ...AS_WRITTEN, ...others };
    let control;
    if (options) control = select(properties, options, value);
    else if (lines) control = h('textarea', { ...properties, rows: lines, 'data-end': lineEnds(value)[0] }, value);
    else control = h('input', { type: kind, value, ...properties });
    return labelled(label, control, { hint, kind });
}

/** What the fields of a form hold, by their names. */
export function answers(form) {
    const named = [...form.elements].filter((element) => element.name);
    return Object.fromEntries(named.map((element) => [element.name, held(element)]));
}

function held({ type, checked, value, dataset }) {
    if (type === 'checkbox') return checked;
    // The browser has made every end of a line the same; they go back as they came.
    return dataset.end ? value.replaceAll('\n', dataset.end) : value;
}

/** A field for a whole number, which has to be there. */
export function number(name, label, value, others) {
    return { name, label, value, kind: 'number', min: 1, required: true, ...others };
}

/** A choice that has to be made: no option is preselected. */
export function oneOf(name, label, options) {
    return { name, label, options: [['', 'Choose …'], ...options], required: true };
}

/** A field that has to repeat a name, for what nobody should do by mistake. */
export function repeat(text) {
    // Each character by its number, so that none means anything in a pattern.
    const pattern = Array.from(text, (letter) => `\\u{${letter.codePointAt(0).toString(16)}}`).join('');
    return { name: 'repeated', label: `Type ${text} to confirm`, required: true, autocomplete: 'off', pattern };
}

/** The fields above a list that say what it is to show. */
export function filter(...fields) {
    const stay = (event) => event.preventDefault();
    return h('form', { class: 'filter', 'data-key': 'filter', role: 'search', onsubmit: stay }, fields);
}

/** A choice, as `[value, label]`. */
export function choice(label, options, chosen, onchange) {
    return labelled(label, select({ onchange: (event) => onchange(event.target.value) }, options, chosen));
}

/** A field that takes effect when one leaves it or presses Enter. */
export function field(label, value, onchange, others) {
    const change = (event) => event.target.reportValidity() && onchange(event.target.value);
    return labelled(label, h('input', { type: 'text', value, ...AS_WRITTEN, ...others, onchange: change }));
}

/** The field for how the names in a list begin. */
export function beginning(visit) {
    const { prefix = '' } = visit.values;
    return field('Prefix', prefix, (value) => visit.filter({ prefix: value }), { placeholder: 'all' });
}
