// Package sandbox confines workers, provider plugins and model servers, so that a compromised process cannot
// reach the host or other tenants. A process applies the sandbox to itself, after it has read its
// configuration and before it handles any tenant data.
//
// The sandbox consists of independent layers: a dedicated UID, namespaces, a cgroup, an empty root file
// system, resource limits, dropped capabilities, no_new_privs, Landlock and seccomp. The spawner sets up the
// first three, and this package adds the others. A layer that the host does not support is reported as off,
// which is an error only if control.Sandbox.Require names it.
//
// # Guarantees
//
// When [Apply] succeeds:
//
//   - Every layer that it reports as on applies to all current and future threads.
//   - All required layers are on.
//   - A self-test has shown that the process can use its data directory and that a sample of forbidden
//     operations fails.
//
// [RunInit] builds the more permissive sandbox of a model server, and starts the server in it. It refuses to
// do so if any of its layers is missing.
//
// # Limitations
//
// The sandbox does not protect against kernel bugs or CPU side channels (all workers share the text pages of
// one executable). It does not stop a process from filling the disk with small files; that takes project
// quotas or the supervisor's disk monitoring. It does not restrict file descriptors that are already open, so
// the spawner must pass only the intended ones.
//
// The binary must be built without cgo, because syscall.AllThreadsSyscall, which drops the privileges of all
// threads, does not work with cgo.
package sandbox
