// Package console serves the web console under /console/ on the admin port.
//
// The console is a client of the admin API and has no privileges of its own. A session holds the
// bearer token of the user who signed in, and every read and change is a call of the API with that token
// and the browser's address. The role table and the audit log therefore apply as they do to the CLI.
//
// Pages are rendered on the server. A page is a row in the table of pages.go and a template in pages/.
// The template gets a pageContext, whose field API returns responses as decoded JSON, so templates use the
// field names that the CLI prints with -o json. An action is a row in the table of actions.go, a template
// for its form, and a function in forms.go that turns the form into a call of the typed client.
//
// The console guarantees that a GET changes no desired state, that a POST is accepted only from its own
// origin, that the browser never receives a bearer token, and that pages load nothing from other hosts and
// run no inline code.
//
// Sessions live in the memory of one node. They end when the node stops, and a load balancer must keep
// each browser on one node.
package console
