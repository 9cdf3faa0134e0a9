// Package terraform implements the Terraform and OpenTofu provider for Bulkhead, an alternative to
// `bulkhead apply`. It is a separate Go module, so that the main programs do not depend on the Terraform
// libraries.
//
// There is one resource per manifest kind, with a schema generated from the kind's struct, and one resource
// for API keys. The provider is a plain client of the admin API: the server decides on authorization,
// validation and auditing, and its errors about a field are attached to the matching attribute.
//
// The provider guarantees the following:
//   - The plan after an apply is empty, and outside changes show in the next plan. An existing object is
//     adopted only by an import.
//   - A credential is encrypted to the cluster on the machine that runs Terraform. It is write-only, so it
//     appears in no plan or state.
//   - An API key is stored in the state as a sensitive value, because the server shows it only once. With
//     wrap_for, the state has only a single-use link token. Destroying a key also revokes its predecessors.
//
// A plan is not validated by the server, so an invalid value fails at apply time. A credential that was
// replaced outside Terraform goes unnoticed, because credentials cannot be read. If someone creates an object
// between the provider's existence check and its write, the later write wins, as with `bulkhead apply`.
package terraform
