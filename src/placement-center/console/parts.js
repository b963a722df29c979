// What pages are made of: words, buttons, links, facts, notices.

import { h } from './dom.js';
import { withNames } from './names.js';
import { numberRefusal, withTerms } from './terms.js';
import { bytes, listed, plural, span } from './words.js';

/** A word with a colour: good, warn, bad, busy or none. */
export function mark(word, kind, title) {
    return h('span', { class: `mark ${kind ?? ''}`, title: title?.replaceAll('`', '') }, word);
}

/** `spoken` is the name of a button for readers of screens, where the label is a sign. */
export function button(label, onclick, { kind, title, disabled, spoken } = {}) {
    return h('button', { type: 'button', class: kind, title, disabled, onclick, 'aria-label': spoken }, label);
}

export function link(label, href, title) {
    return h('a', { href, title }, label);
}

/** Names and what they are. */
export function facts(pairs) {
    return h(
        'dl',
        { class: 'facts' },
        pairs.filter(Boolean).map(([name, ...value]) => h('div', null, h('dt', null, name), h('dd', null, value))),
    );
}

/** A part of a page with a heading of its own. */
export function section(title, tools, ...content) {
    return h('section', { 'data-key': `section ${title}` }, header(h('h2', null, title), tools), content);
}

function header(heading, tools) {
    return h('header', null, heading, h('div', { class: 'tools' }, tools));
}

/** A section about the one thing that somebody has chosen. */
export function panel(title, tools, ...content) {
    const heading = h('h2', { tabindex: -1 }, title);
    const properties = { class: 'panel', 'data-key': `panel ${heading.textContent}` };
    return h('section', properties, header(heading, tools), content);
}

/** Something that people should read. */
export function notice(kind, ...content) {
    const parts = content.map((part) => (typeof part === 'string' ? h('p', null, part) : part));
    return h('div', { class: `notice ${kind}`, role: kind === 'bad' ? 'alert' : null }, parts);
}

/** Stands in for content that has not arrived yet. */
export function loading() {
    return h('p', { class: 'none', role: 'status' }, 'Loading …');
}

/** One line that opens to show more. */
export function fold(line, ...content) {
    return h('details', { class: 'fold' }, h('summary', null, line), h('div', null, content));
}

/** The status of long-running work, with its constraint and remedy if it is blocked. */
export function intentNotice({ title, state, remaining, unit, reason, remedy, ...more }) {
    const named = (text) => withNames(text, more.cluster);
    const kind = { blocked: 'warn', cancelled: 'warn', done: 'good' }[state] ?? '';
    const verb = unit === 'brokers' ? 'still to do' : 'left';
    const left = state === 'done' || !remaining ? '' : `, ${plural(remaining, unit.replace(/s$/, ''))} ${verb}`;
    const status = h('p', null, prose(named(`${title}: ${state}${left}${reason ? `: ${reason}` : ''}`)));
    const advice = remedy && h('p', null, h('small', null, prose(named(remedy))));
    return notice(kind, h('div', { class: 'intent' }, status, more.copy && copyProgress(more.copy, named), advice));
}

/** Leaves out what the brokers do not report. */
function copyProgress(copy, named) {
    const { copied_bytes: copied, remaining_bytes: left, bytes_per_second: rate, seconds_left: seconds } = copy;
    const figures = [
        copied !== null && `${bytes(copied)} copied`,
        left !== null && `${bytes(left)} to go`,
        rate !== null && `${bytes(rate)}/s`,
        seconds > 0 && `about ${span(seconds * 1_000)} left`,
    ];
    const ignoring = copy.not_enforced_by;
    const brokers = named(`${ignoring.length > 1 ? 'brokers' : 'broker'} ${listed(ignoring)}`);
    return [
        copied !== null && left > 0 && bar(copied / (copied + left)),
        h('p', null, figures.filter(Boolean).join(' · ') || 'No progress has been reported.'),
        ignoring.length > 0 && h('p', null, `The copy rate and pauses are not enforced by ${brokers}.`),
    ];
}

/** What went wrong, and what can be done about it. */
export function problem(error) {
    if (error.code === 'user_missing') return notice('warn', 'Sign in to see this.');
    const refusal = numberRefusal(error.message);
    if (refusal) return notice('bad', refusal);
    const message = h('p', null, prose(withTerms(error.message)));
    // The hint is for programs.
    if (error.status === 404) return notice('warn', message);
    return notice(
        error.status === 403 ? 'warn' : 'bad',
        h('div', null, message, error.hint && h('p', null, h('small', null, prose(error.hint)))),
    );
}

/** Text with words that programs use, which stand between backticks. */
export function prose(text) {
    return text.split(/`([^`]*)`/).map((part, at) => (at % 2 === 1 ? h('code', null, part) : part));
}

/** A sentence of the server, with the console's words and the names of brokers. */
export function sentence(text, cluster = undefined) {
    return prose(withNames(text, cluster));
}

/** A share of a whole as a bar. The words beside it say the same. */
export function bar(share, kind) {
    const width = Math.round(Math.min(Math.max(share, 0), 1) * 100);
    return h('progress', { class: kind, max: 100, value: width, 'aria-hidden': 'true' });
}
