// The frame around the pages: the bar with the state of the center, the menu, and where a page has its place.

import { h, show } from './dom.js';
import { mark } from './parts.js';
import * as pulse from './pulse.js';
import { zoneName } from './times.js';
import { to } from './visit.js';

const THEMES = { auto: 'System theme', light: 'Light', dark: 'Dark' };
/** Where the browser keeps the choice. */
const THEME = 'placement-theme';

const top = h('header', { id: 'top' });
const menu = h('nav', { id: 'menu', 'aria-label': 'Pages' });
/** What pages fill: their heading, what belongs beside it, and the rest. */
export const title = h('h1', { tabindex: -1 });
export const tools = h('div', { class: 'tools' });
export const place = h('div', { id: 'page' });

export function build() {
    const skip = (event) => {
        event.preventDefault();
        title.focus();
    };
    document.body.append(
        h('a', { class: 'skip', href: '#page', onclick: skip }, 'Skip to content'),
        top,
        menu,
        h('main', null, h('header', { id: 'head' }, title, tools), place),
    );
    document.addEventListener('keydown', ({ key }) => key === 'Escape' && open(false));
}

/** The heading of the panel that is open, if one is. */
export function about() {
    return place.querySelector('.panel h2')?.textContent;
}

/** Leads to the panel, if another was open `before`. What was chosen may be far below it. */
export function reveal(before) {
    if (about() !== before) place.querySelector('.panel h2')?.focus();
}

/** Opens or closes the menu, where it does not fit beside the page. */
export function open(isOpen) {
    document.body.classList.toggle('menu-open', isOpen);
    drawTop();
}

export function drawTop() {
    const isOpen = document.body.classList.contains('menu-open');
    const properties = {
        type: 'button',
        class: 'quiet menu-button',
        'aria-label': 'Menu',
        'aria-controls': 'menu',
        'aria-expanded': String(isOpen),
        onclick: () => open(!isOpen),
    };
    const icon = h('img', { src: 'console/icon.svg', alt: '', width: 20, height: 20 });
    show(
        top,
        h('button', properties, '☰'),
        h('a', { class: 'brand', href: to('overview') }, icon, 'Placement center'),
        h('span', { class: 'health' }, health()),
    );
}

/** How the center is, in a few words. */
function health() {
    const members = pulse.newest()?.members;
    if (pulse.trouble?.asksWho) return mark('sign in', 'warn');
    if (pulse.trouble) return mark(pulse.isSilent() ? 'no response' : 'status unknown', 'bad', pulse.trouble.message);
    if (!members) return null;
    const leader = members.find(({ member }) => member.id === pulse.leader());
    const silent = members.filter(({ status }) => !status).length;
    return [
        leader ? mark(`${pulse.called(leader.member)} leads`, 'good') : mark('no leader', 'bad'),
        silent > 0 && mark(`${silent} of ${members.length} unreachable`, 'warn'),
    ];
}

/** `parts` are the pages under their headings; `current` is the one that is shown, `foot` what is below them. */
export function drawMenu(parts, current, foot) {
    const entry = ([name, page]) =>
        h(
            'li',
            null,
            h(
                'a',
                { href: to(name), 'aria-current': name === current && 'page', onclick: () => open(false) },
                page.title,
            ),
        );
    const [opened] = parts.find(([heading, pages]) => heading && current in pages) ?? parts[1];
    const part = ([heading, pages]) => {
        const list = h('ul', null, Object.entries(pages).map(entry));
        // A new key replaces the element, which would otherwise stay open or closed.
        const properties = { name: 'menu', open: heading === opened, 'data-key': `${heading} at ${opened}` };
        return heading ? h('details', properties, h('summary', null, heading), list) : list;
    };
    const zone = h('small', null, `Times in ${zoneName()}`);
    show(menu, parts.map(part), h('div', { class: 'foot', 'data-key': 'foot' }, foot, zone, theme()));
}

function theme() {
    const chosen = localStorage.getItem(THEME) ?? 'auto';
    document.documentElement.dataset.theme = chosen;
    const change = (event) => {
        localStorage.setItem(THEME, event.target.value);
        theme();
    };
    const option = ([value, label]) => h('option', { value, selected: value === chosen }, label);
    return h('select', { 'aria-label': 'Theme', onchange: change }, Object.entries(THEMES).map(option));
}
