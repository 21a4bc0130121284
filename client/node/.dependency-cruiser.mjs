// Each layer imports only from itself and from those before it. Imports of types count too.
const LAYERS = {
  shared: "^src/(?!(limiter|index|express|fastify|fetch|hono|nest|testing)\\.ts$)[^/]+$",
  connection: "^src/connection/",
  calls: "^src/calls/",
  reservations: "^src/reservations/",
  limiter: "^src/limiter\\.ts$",
  web: "^src/web/",
  public: "^src/(index|express|fastify|fetch|hono|nest)\\.ts$",
  fixture: "^src/(fixture/|testing\\.ts$)",
};
const paths = Object.values(LAYERS);

const directions = Object.keys(LAYERS).map((layer, i) => ({
  name: `${layer}-imports-a-later-layer`,
  from: { path: paths[i] },
  to: { pathNot: paths.slice(0, i + 1) },
}));
// An entry point exports itself as its default.
const cycles = { name: "cycle", from: { path: "^(.+)$" }, to: { circular: true, pathNot: "^$1$" } };

export default {
  forbidden: [...directions, cycles].map((rule) => ({ ...rule, severity: "error" })),
  options: { includeOnly: "^src/", tsPreCompilationDeps: true },
};
