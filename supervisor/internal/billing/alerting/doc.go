// Package alerting tells people of near limits and unusual usage before it hurts, and sends each owner
// a daily digest.
//
// The leader looks at the tenants whose usage has changed, once a minute. Each alert is stored in the
// replicated state before anything is sent, under an id that is a hash of what it is about: so a rule
// tells of a subject once a day, and of a monthly budget once a month, whoever leads. What a sink has
// not accepted stays there and is sent again with the same id.
//
// Not guaranteed: that a sink gets an alert only once. Statistics are made with floating-point
// numbers; nobody is charged by them.
package alerting
