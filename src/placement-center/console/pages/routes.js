// Every route of the HTTP API as this member describes it, and a form to try each of them.

import { ROOT, query, segment, send, user } from '../api.js';
import { indented } from '../bytes.js';
import { choose, detail } from '../detail.js';
import { h } from '../dom.js';
import { field, filter, input } from '../form.js';
import { mark, notice, problem, prose, section } from '../parts.js';
import { table } from '../table.js';

/** Bytes of an answer that are shown. */
const SHOWN = 64 * 1024;
/** How long a stream is listened to that does not end by itself. */
const LISTEN = 5_000;
const METHODS = { get: '', post: 'good', put: 'warn', patch: 'warn', delete: 'bad' };

export default {
    title: 'API',

    async load(visit) {
        // It changes with the program alone.
        visit.kept.document ??= await visit.get('/v1/openapi.json');
        return visit.kept.document;
    },

    view(document, visit) {
        const { text = '', route } = visit.values;
        const all = operations(document);
        const chosen = all.find(({ id }) => id === route);
        const wanted = text.toLowerCase();
        const found = all.filter(({ about }) => about.includes(wanted));
        const search = (value) => visit.set({ text: value });
        return [
            filter(field('Search', text, search, { placeholder: 'path or description' })),
            h(
                'p',
                { class: 'more', 'data-key': 'about' },
                'Also available as an OpenAPI document: ',
                h('a', { href: 'v1/openapi.json' }, '/v1/openapi.json'),
            ),
            chosen && trial(chosen, document, visit),
            found.length === 0 && h('p', { class: 'none' }, 'No matching routes.'),
            document.tags.map((tag) => part(tag, found, visit)),
        ];
    },
};

function operations({ paths }) {
    return Object.entries(paths).flatMap(([path, methods]) =>
        Object.entries(methods).map(([method, operation]) => ({
            ...operation,
            id: operation.operationId,
            path,
            method,
            about: `${method} ${path} ${operation.description}`.toLowerCase(),
        })),
    );
}

function part({ name, description }, found, visit) {
    const rows = found.filter(({ tags }) => tags[0] === name);
    if (rows.length === 0) return null;
    const open = ({ id, path }) => choose(visit, 'route', id, path, { kind: 'key' });
    return section(
        name === 'node' ? 'This member' : name[0].toUpperCase() + name.slice(1),
        null,
        h('p', { class: 'dim' }, prose(description)),
        table({
            label: `Routes: ${name}`,
            rows,
            key: ({ id }) => id,
            chosen: ({ id }) => id === visit.values.route,
            columns: [
                { name: 'Method', cell: ({ method }) => mark(method.toUpperCase(), METHODS[method]) },
                { name: 'Path', cell: open },
                { name: 'Description', cell: ({ summary }) => prose(summary) },
            ],
        }),
    );
}

function trial(operation, document, visit) {
    const { id, method, path, description, parameters, requestBody } = operation;
    const submit = async (event) => {
        event.preventDefault();
        const request = written(operation, new FormData(event.target));
        visit.kept[id] = { request };
        visit.draw();
        visit.kept[id] = { request, answer: await answered(request, visit).catch((error) => ({ error })) };
        visit.draw();
    };
    return detail(visit, {
        name: 'route',
        title: h('code', null, `${method.toUpperCase()} ${path}`),
        told: operation,
        view: () => [
            h('p', null, prose(description)),
            h(
                'form',
                { class: 'try', 'data-key': `try ${id}`, onsubmit: submit },
                parameters.map(parameter),
                requestBody && body(requestBody),
                h('div', { class: 'row' }, h('button', { type: 'submit', class: 'primary' }, 'Send')),
            ),
            outcome(visit.kept[id], operation, document),
        ],
    });
}

/** The field of a parameter. */
function parameter({ name, in: place, required, description, schema, example }) {
    const words = schema.type === 'boolean' ? ['true', 'false'] : schema.enum;
    const choices = words && (required ? words : ['', ...words]);
    return input({
        name: `${place} ${name}`,
        label: [h('code', null, name), ' ', prose(description)],
        required,
        value: example ?? '',
        options: choices?.map((word) => [word, word]),
        inputmode: schema.type === 'integer' && 'numeric',
    });
}

function body({ content, description }) {
    const [[kind, { example }]] = Object.entries(content);
    return input({
        name: 'body',
        label: [h('code', null, kind), ' ', prose(description)],
        lines: 8,
        value: example && JSON.stringify(example, null, 4),
    });
}

/** The request that somebody has filled in. */
function written({ method, path, parameters, requestBody }, form) {
    const given = ({ name, in: place }) => form.get(`${place} ${name}`);
    const of = (place) => parameters.filter((parameter) => parameter.in === place && given(parameter));
    const target = of('path').reduce(
        (target, parameter) => target.replace(`{${parameter.name}}`, segment(given(parameter))),
        path,
    );
    const asked = Object.fromEntries(of('query').map((parameter) => [parameter.name, given(parameter)]));
    const headers = Object.fromEntries(of('header').map((parameter) => [parameter.name, given(parameter)]));
    const content = form.get('body');
    if (content) [headers['content-type']] = Object.keys(requestBody.content);
    return {
        method: method.toUpperCase(),
        path: target + query(asked),
        headers,
        body: content || undefined,
    };
}

/** The same request for a shell. */
function curl({ method, path, headers, body }) {
    const quoted = (text) => `'${text.replaceAll("'", "'\\''")}'`;
    const parts = ['curl', method !== 'GET' && `-X ${method}`, quoted(`${location.origin}${ROOT}${path}`)];
    if (user()) parts.push('-H "authorization: Bearer $TOKEN"');
    for (const [name, value] of Object.entries(headers)) parts.push(`-H ${quoted(`${name}: ${value}`)}`);
    if (body) parts.push(`--data-binary ${quoted(body)}`);
    return parts.filter(Boolean).join(' ');
}

async function answered({ path, ...request }, visit) {
    const enough = new AbortController();
    const signal = AbortSignal.any([visit.signal, enough.signal]);
    const response = await send(path, { ...request, signal });
    const kind = response.headers.get('content-type') ?? '';
    const isStream = kind.startsWith('text/event-stream');
    const timer = isStream && setTimeout(() => enough.abort(), LISTEN);
    const text = await read(response, enough);
    clearTimeout(timer);
    const { status, statusText } = response;
    return { status, statusText, kind, ok: response.ok, text, isStream };
}

/** As much of an answer as is shown. */
async function read(response, enough) {
    const decoder = new TextDecoder();
    let text = '';
    try {
        const reader = response.body.getReader();
        while (text.length < SHOWN) {
            const { done, value } = await reader.read();
            if (done) return text;
            text += decoder.decode(value, { stream: true });
        }
        enough.abort();
    } catch (error) {
        if (!enough.signal.aborted) throw error;
    }
    return text;
}

function shown(text, kind) {
    return kind.startsWith('application/json') ? indented(text) : text;
}

function outcome(tried, { responses }, document) {
    if (!tried) return null;
    const { request, answer } = tried;
    const line = h('pre', { tabindex: 0, 'aria-label': 'curl command' }, curl(request));
    if (!answer) return [line, h('p', { class: 'none' }, 'Waiting for the response …')];
    if (answer.error) return [line, problem(answer.error)];
    const { status, statusText, kind, ok, text, isStream } = answer;
    const meant = responses[status]?.$ref?.split('/').at(-1);
    const meaning = meant && document.components.responses[meant].description;
    return [
        line,
        h('div', { class: 'row', role: 'status' }, mark(`${status} ${statusText}`, ok ? 'good' : 'bad'), kind, meaning),
        isStream && notice('', `The stream was read for ${LISTEN / 1_000} seconds.`),
        text && h('pre', { tabindex: 0, 'aria-label': 'Response' }, shown(text.slice(0, SHOWN), kind)),
        text.length >= SHOWN && h('p', { class: 'more' }, 'The response is truncated.'),
    ];
}
