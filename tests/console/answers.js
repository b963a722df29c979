// Intercepts the console's requests. `arguments`: the request prefix to match, such as `GET /v1/kv`; the outcome
// (`broken`, `held` until the next call, or an HTTP status); and the response body.

const [meant, outcome, body] = arguments;
window.dispatchEvent(new Event('released'));
window.honest ??= window.fetch;
window.fetch = async (path, options = {}) => {
    const request = `${options.method ?? 'GET'} ${path}`;
    if (!meant || !request.startsWith(meant)) return window.honest(path, options);
    if (outcome === 'broken') throw new TypeError('Failed to fetch');
    if (outcome !== 'held') return new Response(body, { status: Number(outcome) });
    await new Promise((go) => window.addEventListener('released', go, { once: true }));
    return window.honest(path, options);
};
