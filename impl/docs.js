// Starts Swagger UI. The server puts the constant "site" before this script; see docsSite in docs.go.

// A reverse proxy may serve the node below a path.
const prefix = new URL("..", location.href).pathname.slice(0, -1);

const listOperations = (doc) => Object.values(doc.paths).flatMap(Object.values);

// Adds the roles to each summary, where the list shows them and the filter finds them.
function showRoles(doc) {
  for (const operation of listOperations(doc)) {
    const role = operation["x-required-role"];
    if (!role) continue;
    const roles = [role, ...(operation["x-also-allowed"] ?? [])].join(" or ");
    operation.summary += role === "none" ? " (no login)" : ` (role: ${roles})`;
  }
}

// Offers only the credentials that the page can use, and marks the operations that need a listener that it cannot call.
function fitToListener(doc, accepted) {
  const schemes = doc.components.securitySchemes;
  const isAccepted = (requirement) => Object.keys(requirement).every((name) => accepted.includes(name));
  const refused = Object.keys(schemes).filter((name) => !accepted.includes(name));
  refused.forEach((name) => delete schemes[name]);
  if (refused.length > 0 && site.otherPort) {
    const credentials = refused.includes("application") ? "an API key" : "an admin user";
    const note = `**To use ${credentials}, open this page on port ${site.otherPort}.**`;
    doc.info.description = `${note}\n\n${doc.info.description}`;
    Object.values(schemes).forEach((scheme) => (scheme.description += ` ${note}`));
  }
  doc.security = doc.security.filter(isAccepted);
  for (const operation of listOperations(doc)) {
    const needsOtherCredentials = operation.security?.length > 0 && !operation.security.some(isAccepted);
    const isLogin = operation.tags?.includes("Login") && refused.includes("login");
    const isDashboardOnly = operation["x-lacewing-listeners"]?.includes("api") === false;
    if (site.apiOnly && !site.otherOrigin && (needsOtherCredentials || isLogin || isDashboardOnly)) {
      operation.summary += ` (only on port ${site.otherPort})`;
    }
    operation.security &&= operation.security.filter(isAccepted);
  }
}

// Makes the examples work on this node and today. It is a reviver for JSON.parse.
function fitExample(key, value) {
  if (value?.in === "path" && value.name === "node") {
    return { ...value, example: site.node, examples: undefined };
  }
  // The documented ban expired in 2018.
  const now = Math.floor(Date.now() / 1000);
  const hasExpired = key === "until" && typeof value === "number" && value < now;
  return hasExpired ? now + 3600 : value;
}

// Returns the security scheme of a request's credentials, or undefined if it has none.
function findScheme({ headers }) {
  const header = headers?.Authorization ?? headers?.authorization;
  if (!header) return undefined;
  if (!header.startsWith("Basic ")) return "login";
  const key = window.ui.authSelectors.authorized().toJS().application?.value;
  const text = new TextDecoder().decode(Uint8Array.from(atob(header.slice(6)), (c) => c.charCodeAt(0)));
  return key && text.startsWith(`${key.username}:`) ? "application" : "adminUser";
}

// Reports whether only the other listener serves a request. The dashboard listener serves all that need no credentials.
function needsOtherListener(request, path) {
  const entry = site.documents.find((document) => path.startsWith(document.prefix));
  if (!entry || !site.otherOrigin) return false;
  const scheme = findScheme(request);
  if (!scheme) return site.apiOnly;
  // The API listener lacks some operations of admin users, such as those on accounts.
  const prefersDashboard = site.apiOnly && scheme !== "application";
  return entry.otherSchemes.includes(scheme) && (prefersDashboard || !entry.schemes.includes(scheme));
}

// Swagger UI restores an empty set of credentials when another document is selected. This keeps them, in memory only.
const keepCredentials = () => ({ statePlugins: { auth: { wrapActions: { restoreAuthorization: () => () => {} } } } });

// Keeps the operations that have every word of the phrase, ignoring case. Swagger UI's own filter compares only the names of sections.
function filterOperations(sections, phrase) {
  const words = phrase.toLowerCase().split(/\s+/);
  const matches = (tag) => (entry) => {
    const details = ["operationId", "summary"].map((name) => entry.getIn(["operation", name]));
    const text = [tag, entry.get("method"), entry.get("path"), ...details].join(" ").toLowerCase();
    return words.every((word) => text.includes(word));
  };
  return sections
    .map((section, tag) => section.update("operations", (all) => all.filter(matches(tag))))
    .filter((section) => section.get("operations").size > 0);
}

// Installs that filter. The field's placeholder, "Filter by tag", has no option.
const searchOperations = ({ React }) => {
  const relabel = (box) => box?.querySelector("input")?.setAttribute("placeholder", "Filter by name, path or role");
  const FilterContainer = (Original) => (props) => React.createElement("div", { ref: relabel }, React.createElement(Original, props));
  return { fn: { opsFilter: filterOperations }, wrapComponents: { FilterContainer } };
};

window.ui = SwaggerUIBundle({
  urls: site.documents.map(({ name, url }) => ({ name, url: prefix + url })),
  requestInterceptor: (request) => {
    const url = new URL(request.url, location.href);
    if (!request.loadSpec && url.origin === location.origin) {
      const base = needsOtherListener(request, url.pathname) ? site.otherOrigin : url.origin + prefix;
      request.url = base + url.pathname + url.search;
      // The node then omits the challenge of a 401, for which the browser would show its own password prompt.
      request.headers = { ...request.headers, "X-Requested-With": "SwaggerUI" };
    }
    return request;
  },
  responseInterceptor: (response) => {
    const entry = site.documents.find(({ url }) => response.url.endsWith(url));
    if (entry && response.ok) {
      const doc = JSON.parse(response.text, fitExample);
      showRoles(doc);
      fitToListener(doc, [...entry.schemes, ...entry.otherSchemes]);
      response.text = JSON.stringify(doc);
    }
    return response;
  },
  dom_id: "#swagger-ui",
  presets: [SwaggerUIBundle.presets.apis, SwaggerUIStandalonePreset],
  plugins: [keepCredentials, searchOperations],
  layout: "StandaloneLayout",
  deepLinking: true,
  filter: true,
  displayOperationId: true,
  docExpansion: "list",
  defaultModelsExpandDepth: -1,
  validatorUrl: null,
});
