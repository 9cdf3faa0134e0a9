// Package spawn starts the sandboxed processes of tenants: workers, plugins and model servers.
//
// It has two halves in one binary. [Start], [Spawner] and [Process] are the supervisor's side.
// [Main] is the spawner, a small process that the supervisor starts first and that forks all
// others. A separate process is used because creating a user namespace copies the page tables of
// the calling process, which takes 40 ms for a supervisor with a large heap.
//
// A child gets only the descriptors named in its request. If the host allows it, the child has its
// own user, mount, PID, network, IPC, UTS and cgroup namespaces, its own cgroup below the
// supervisor's, and, if the supervisor is root, its tenant's own UID. The child applies the rest of
// the sandbox (Landlock, seccomp) to itself. A tenant has at most one worker, and its plugins exit
// with it. A model server runs only inside a sandbox that an init process has set up.
//
// When the supervisor exits for any reason, the spawner kills all children and their descendants,
// removes their cgroups and socket directories, and exits. If both are killed at the same moment,
// the children still die with the spawner, and the next start removes the empty cgroups.
package spawn
