// Package policy decides which requests a tenant may make. Its decisions are pure functions of one
// revision of the tenant's configuration: keys, environments, policies, routes and prices.
//
// A View indexes one revision and never changes, so a request is governed by the same revision from
// its first check to its receipt. A Store holds the latest View. Policies only restrict: adding a
// policy never allows a request that was refused without it.
//
// Package limits counts rate limits and budgets, and package call terminates running requests whose
// key becomes invalid.
package policy
