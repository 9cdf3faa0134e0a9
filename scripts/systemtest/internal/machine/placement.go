package machine

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Placement says where and with which scheduling a process and its descendants run. The zero
// value changes nothing.
type Placement struct {
	Host        string        // simulated host; empty means the current network namespace
	ClockOffset time.Duration // added to the monotonic and boot-time clocks
	Pinned      bool          // run only on the core that the CPU field names
	CPU         int
	Nice        int           // 0 leaves the priority unchanged
	TimeSlice   time.Duration // scheduler time slice (Linux 6.12 and later); 0 keeps the default
}

// Command returns a command that runs program with this placement. The kernel kills it when the
// current process exits.
func (p Placement) Command(program string, args ...string) *exec.Cmd {
	if p != (Placement{}) {
		encoded, _ := json.Marshal(p)
		args = append([]string{placementHelperArg, string(encoded), program}, args...)
		program = Self
	}
	cmd := exec.Command(program, args...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	return cmd
}

// execWithPlacement applies a JSON-encoded Placement to the current thread and replaces the
// process with argv, which inherits the placement. It returns only on error.
func execWithPlacement(encoded string, argv []string) error {
	var p Placement
	if err := json.Unmarshal([]byte(encoded), &p); err != nil {
		return err
	}
	runtime.LockOSThread()

	if p.Host != "" {
		if err := enterHost(p.Host); err != nil {
			return err
		}
	}
	if p.ClockOffset > 0 {
		if err := offsetClocks(p.ClockOffset); err != nil {
			return err
		}
	}
	if p.Pinned {
		var cpus unix.CPUSet
		cpus.Set(p.CPU)
		if err := unix.SchedSetaffinity(0, &cpus); err != nil {
			return fmt.Errorf("pin to CPU %d: %w", p.CPU, err)
		}
	}
	if p.Nice != 0 {
		if err := unix.Setpriority(unix.PRIO_PROCESS, 0, p.Nice); err != nil {
			return fmt.Errorf("set priority %d: %w", p.Nice, err)
		}
	}
	if p.TimeSlice > 0 {
		attr := unix.SchedAttr{Size: unix.SizeofSchedAttr, Nice: int32(p.Nice), Runtime: uint64(p.TimeSlice)}
		_ = unix.SchedSetAttr(0, &attr, 0) // Older kernels reject this; the rest still applies.
	}

	path, err := exec.LookPath(argv[0])
	if err != nil {
		return err
	}
	return syscall.Exec(path, argv, os.Environ())
}

// enterHost moves the current thread into the network namespace of a simulated host.
func enterHost(host string) error {
	namespace, err := os.Open(filepath.Join(netnsDir, host))
	if err != nil {
		return fmt.Errorf("enter host: %w", err)
	}
	defer namespace.Close()
	if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter host %s: %w", host, err)
	}
	return nil
}

// offsetClocks creates a time namespace, which the process enters with its next exec.
func offsetClocks(offset time.Duration) error {
	if err := unix.Unshare(unix.CLONE_NEWTIME); err != nil {
		return fmt.Errorf("create time namespace: %w", err)
	}
	offsets := fmt.Sprintf("monotonic %d 0\nboottime %[1]d 0\n", offset/time.Second)
	if err := os.WriteFile(fmt.Sprintf("/proc/%d/timens_offsets", unix.Gettid()), []byte(offsets), 0); err != nil {
		return fmt.Errorf("set clock offsets: %w", err)
	}
	return nil
}

// Layout places the processes of a benchmark. The gateway or the reference proxy gets one CPU to
// itself; the mock provider and the load generators share another. Results are therefore
// comparable between machines with different numbers of CPUs.
type Layout struct {
	Gateway, Provider Placement
	Client            Placement // the load generator that is measured
	Attacker          Placement // the load generator of a noisy neighbor
	Limitations       []string  // parts of the layout that this machine does not allow
}

// loadGeneratorTimeSlice lets the load generators and the provider run as soon as they wake up. With
// the default they would wait 3 to 6 ms for another task, which would inflate the gateway's p99.
const loadGeneratorTimeSlice = 100 * time.Microsecond

// NewLayout returns the best Layout that this machine allows.
func NewLayout() Layout {
	var layout Layout
	var allowed unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		layout.Limitations = append(layout.Limitations, "cannot pin processes: "+err.Error())
	}
	var cpus []int
	for cpu := 0; cpu < 1024 && len(cpus) < 2; cpu++ {
		if allowed.IsSet(cpu) {
			cpus = append(cpus, cpu)
		}
	}

	var shared Placement
	if len(cpus) == 2 {
		layout.Gateway = Placement{Pinned: true, CPU: cpus[1]}
		shared = Placement{Pinned: true, CPU: cpus[0]}
	} else {
		layout.Limitations = append(layout.Limitations, "only one CPU: the results include the load generator")
	}

	isRoot := os.Geteuid() == 0
	if !isRoot {
		layout.Limitations = append(layout.Limitations, "not root: without priorities, the victim's client waits behind the attacker's")
	}
	withPriority := func(nice int) Placement {
		p := shared
		if isRoot {
			p.Nice = nice
			p.TimeSlice = loadGeneratorTimeSlice
		}
		return p
	}
	layout.Provider = withPriority(-10)
	layout.Client = withPriority(-18)
	layout.Attacker = withPriority(-5)
	return layout
}
