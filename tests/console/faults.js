// Returns a list of layout, wording and accessibility problems. `arguments[0]` is the screen width.

const [width] = arguments;
const faults = [];

// A mobile browser widens its window to fit the page, so the window width is of no use here.
const { scrollWidth } = document.documentElement;
if (scrollWidth > width) faults.push(`the page is ${scrollWidth} wide on a screen of ${width}`);
for (const it of document.querySelectorAll('.scroll, dialog')) {
    if (it.scrollWidth > it.clientWidth) faults.push(`cut off at the side: ${it.innerText.slice(0, 80)}`);
}

// What a browser leaves of a laptop screen with 768 rows, less the foot of the menu.
const MENU_BOTTOM_MAX = 520;
const menu = document.querySelector('#menu .foot').previousElementSibling.getBoundingClientRect();
if (menu.bottom > MENU_BOTTOM_MAX) faults.push(`the menu ends at ${menu.bottom}`);
for (const it of document.querySelectorAll('.plot span')) {
    const [label, lines] = [it, it.parentElement.querySelector('svg')].map((part) => part.getBoundingClientRect());
    if (label.bottom > lines.top + 1 && label.top < lines.bottom - 1) faults.push(`covers a chart: ${it.innerText}`);
}

if (document.querySelectorAll('h1').length !== 1) faults.push('there is not exactly one h1');
for (const it of document.querySelectorAll('button, a, input, select, textarea, [role=img]')) {
    const labels = [...(it.labels ?? [])].map((label) => label.innerText).join('');
    const name = it.ariaLabel || it.title || labels || it.innerText;
    if (it.checkVisibility() && !name?.trim()) faults.push(`without a name: ${it.outerHTML.slice(0, 200)}`);
}

// Values and samples of code are shown as they are.
const WORDING = {
    backticks: /`/,
    'the name of a type': /\b[iuf](8|16|32|64)\b|\b(Some|Offset|TimeMs|[A-Z][a-z]+Id)\(|\[object /,
    'a raw float': /\d\.\d{5,}|\b\d(\.\d+)?e[-+]\d+\b/,
};
for (const it of document.querySelectorAll('body *:not(pre, pre *, textarea, noscript)')) {
    const own = [...it.childNodes].filter((node) => node.nodeType === Node.TEXT_NODE).map((node) => node.data);
    const text = [...own, it.title, it.type === 'number' ? it.value : ''].join(' ');
    for (const [what, pattern] of Object.entries(WORDING)) {
        if (pattern.test(text)) faults.push(`shows ${what}: ${text.slice(0, 200)}`);
    }
}

// WCAG 2 contrast: at least 4.5:1 for text.
const CONTRAST = 4.5;
const colour = (text) => {
    const [red, green, blue, opacity = 1] = text.match(/[\d.]+/g).map(Number);
    return { parts: [red, green, blue], opacity };
};
const over = (top, under) => top.parts.map((part, at) => part * top.opacity + under[at] * (1 - top.opacity));
const light = (parts) => {
    const linear = parts
        .map((part) => part / 255)
        .map((part) => (part <= 0.04 ? part / 12.92 : ((part + 0.055) / 1.055) ** 2.4));
    return 0.2126 * linear[0] + 0.7152 * linear[1] + 0.0722 * linear[2];
};
const behind = (it) => {
    const under = it.parentElement ? behind(it.parentElement) : [255, 255, 255];
    return over(colour(getComputedStyle(it).backgroundColor), under);
};
const isText = (node) => node.nodeType === Node.TEXT_NODE && node.data.trim();
for (const it of document.querySelectorAll('body *')) {
    const isRead = [...it.childNodes].some(isText) && it.checkVisibility() && !it.closest(':disabled, .spoken, .skip');
    if (!isRead) continue;
    const page = behind(it);
    const [dark, bright] = [light(page), light(over(colour(getComputedStyle(it).color), page))].sort((a, b) => a - b);
    const ratio = (bright + 0.05) / (dark + 0.05);
    if (ratio < CONTRAST) faults.push(`a contrast of ${ratio.toFixed(1)}: ${it.outerHTML.slice(0, 120)}`);
}
return faults;
