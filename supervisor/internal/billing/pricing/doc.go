// Package pricing determines the effective prices of models. Workers, model listings, plans and warnings all get
// their prices from its Resolver, so they cannot disagree.
//
// The sources of prices, in order of precedence, are:
//
//  1. the platform's price books;
//  2. for a tenant's provider, that tenant's price books;
//  3. a price of 0 if the provider is declared free, or else the catalog of the provider's preset.
//
// For each model and each point in time, the first source that has a price applies. It applies as a whole: the
// service tiers, prompt sizes and usage classes of different sources are never mixed, so that a single entry explains
// each charge.
//
// Tenant owners can write their own price books, providers and routes. The prices of a platform provider therefore
// depend on platform objects only, and a price that the platform sets for a tenant's provider comes first.
package pricing
