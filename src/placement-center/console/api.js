// Asks the HTTP API. Keeps the token of whoever signed in, in this tab alone and never in an address.

/** The path under which a reverse proxy serves the console; empty without one. */
export const ROOT = location.pathname.replace(/\/$/, '');

// Consoles under different paths of one origin belong to different clusters, and must not get each other's token.
const TOKEN = `placement-token${ROOT}`;
const USER = `placement-user${ROOT}`;

/** How long a response may take. The center gives up on a request sooner, so silence means that the member hangs. */
const READ_TIMEOUT_MS = 20_000;
const CHANGE_TIMEOUT_MS = 90_000;

/** Ends a request with `signal`, or after its time. */
function limited(signal, method = 'GET') {
    const timeout = AbortSignal.timeout(method === 'GET' ? READ_TIMEOUT_MS : CHANGE_TIMEOUT_MS);
    return signal ? AbortSignal.any([signal, timeout]) : timeout;
}

/** What the server refused, or that it did not answer. */
export class Refused extends Error {
    constructor(status, body) {
        super(body.message);
        this.status = status;
        this.code = body.code;
        this.hint = body.hint;
    }

    /** Whether the server wants to know who asks. */
    get asksWho() {
        return this.status === 401 || this.code === 'user_deleted';
    }
}

/** Who is signed in; null: nobody. */
export function user() {
    return sessionStorage.getItem(USER);
}

/** Signs in with a password, which is sent once and not kept. */
export async function signIn(name, password) {
    signOut();
    const { token } = await post('/v1/login', { name, password });
    sessionStorage.setItem(TOKEN, token);
    sessionStorage.setItem(USER, name);
}

export function signOut() {
    sessionStorage.removeItem(TOKEN);
    sessionStorage.removeItem(USER);
}

/** Sends a request and returns the response, whatever its status. */
export async function send(path, options = {}) {
    const headers = new Headers(options.headers);
    // Says that a program asks, so that the browser does not put up a window of its own to ask for a password.
    headers.set('x-requested-with', 'XMLHttpRequest');
    const token = sessionStorage.getItem(TOKEN);
    if (token) headers.set('authorization', `Bearer ${token}`);
    // A proxy would decode an escaped slash or dot and then normalize the path, and would refuse an escaped NUL.
    const target = path.replace(/^[^?]*%(2F|2E|00)[^?]*/i, (plain) => plain.replaceAll('%', '%25'));
    if (target !== path) headers.set('placement-path-encoding', 'double');
    const response = await unbroken(fetch(ROOT + target, { cache: 'no-store', ...options, headers }), options.method);
    if (response.status !== 401) return response;
    // A sign-in may complete while the request is in flight. Its refusal is then stale, and would reopen the dialog.
    await unbroken(response.clone().text(), options.method);
    const newest = sessionStorage.getItem(TOKEN);
    return newest && newest !== token ? send(path, options) : response;
}

/** Says what it means that the connection breaks: before the answer or within it. */
async function unbroken(answer, method = 'GET') {
    try {
        return await answer;
    } catch (error) {
        if (error.name === 'AbortError') throw error;
        const next =
            method === 'GET' ? 'The console keeps retrying.' : 'It may have been applied: check before retrying.';
        throw new Refused(0, {
            code: 'unreachable',
            message: 'This member of the placement center is not responding.',
            hint: `${next} Other members serve the same console on their HTTP port.`,
        });
    }
}

/** A whole number that JavaScript would round stays as it was written: as text. */
function exact(_, value, { source } = {}) {
    return Number.isInteger(value) && !Number.isSafeInteger(value) ? (source ?? value) : value;
}

/** Makes a number that was kept as text a number again in the JSON of a request. */
export function asNumber(value) {
    return typeof value === 'string' ? JSON.rawJSON(value) : value;
}

async function ask(path, options) {
    const signal = limited(options.signal, options.method);
    return parsed(await send(path, { ...options, signal }), path, options.method);
}

async function parsed(response, path, method) {
    const text = await unbroken(response.text(), method);
    let body = {};
    try {
        body = text ? JSON.parse(text, /\d{16}/.test(text) ? exact : undefined) : {};
    } catch {
        body = { code: 'not_understood', message: `The response to ${path} is not JSON.` };
    }
    if (!response.ok) throw new Refused(response.status, { message: `Status ${response.status}`, ...body });
    return body;
}

export function get(path, signal) {
    return ask(path, { signal });
}

/** Like `get`, but a member without a leader answers from its own state. `onAge` then gets its age; NaN: unknown. */
export async function getLastKnown(path, signal, onAge) {
    const response = await send(path, { signal: limited(signal), headers: { 'placement-last-known': 'true' } });
    const age = response.headers.get('placement-state-age-ms');
    if (response.ok && age) onAge?.(Number(age));
    return parsed(response, path);
}

/** Saves a response as a file, and returns its name. A plain link could not carry the token. */
export async function download(path) {
    // Only the start has a time limit, since a large file takes long.
    const late = new AbortController();
    const timer = setTimeout(() => late.abort(new DOMException('', 'TimeoutError')), CHANGE_TIMEOUT_MS);
    const response = await send(path, { signal: late.signal }).finally(() => clearTimeout(timer));
    if (!response.ok) return parsed(response, path);
    const file = await response.blob().catch(() => Promise.reject(new Error('The download was interrupted.')));
    return saveFile(file, /filename="(.*)"/.exec(response.headers.get('content-disposition'))[1]);
}

/** Has the browser save a blob, and returns the file's name. */
export function saveFile(file, name) {
    const link = document.createElement('a');
    link.download = name;
    link.href = URL.createObjectURL(file);
    link.click();
    URL.revokeObjectURL(link.href);
    return link.download;
}

export function post(path, body) {
    return change('POST', path, body);
}

/** A change. Without a body, the request says nothing of its type either. */
export function change(method, path, body, headers = {}) {
    if (body === undefined) return ask(path, { method, headers });
    return ask(path, {
        method,
        headers: { ...headers, 'content-type': 'application/json' },
        body: JSON.stringify(body),
    });
}

/** Writes bytes, such as the value of a key. */
export function write(path, body, headers) {
    return ask(path, { method: 'PUT', body, headers });
}

/** A path made of parts that may hold anything: path`/v1/clusters/${name}`. */
export function path(literals, ...parts) {
    return String.raw({ raw: literals }, ...parts.map(segment));
}

/** A name in a path. A browser would resolve `.` and `..`, so they are escaped, and `send` escapes them again. */
export function segment(name) {
    return encodeURIComponent(name).replace(/^\.\.?$/, (dots) => '%2E'.repeat(dots.length));
}

/** A query of what is given; empty values are left out. */
export function query(values) {
    const given = Object.entries(values).filter(([, value]) => value !== undefined && value !== null && value !== '');
    const text = given.map(([name, value]) => `${name}=${encodeURIComponent(value)}`).join('&');
    return text && `?${text}`;
}
