package sandbox

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// Offsets of the fields of struct seccomp_data. The argument layout assumes a little-endian machine, which
// all supported architectures are.
const (
	syscallNumberOffset = 0
	archOffset          = 4
	argsOffset          = 16
)

// argCondition is true if the system call argument with the index arg, ANDed with mask, equals want. The upper 32
// bits are compared only if the mask covers them, because they are undefined for int arguments.
type argCondition struct {
	argIndex   int
	mask, want uint64
}

// conditionalCall is a system call that is allowed only if all conditions of at least one alternative are
// true.
type conditionalCall struct {
	syscallNumber uint32
	alternatives  [][]argCondition
}

// filterRules describes a seccomp filter. A system call that is in none of the lists fails with EPERM, or with ENOSYS
// if its number is above highestKnownSyscall.
type filterRules struct {
	arch                uint32            // AUDIT_ARCH value; a call from another architecture kills the process
	killX32             bool              // kill the process on x32 calls, which have the same AUDIT_ARCH value as amd64
	highestKnownSyscall uint32            // highest system call number that existed when the lists were written
	allow               []uint32          // always allowed
	conditional         []conditionalCall // allowed for some arguments
	unimplemented       []uint32          // fail with ENOSYS, so that callers fall back to an older call
	kill                []uint32          // kill the process
}

// Return values and limits of a seccomp BPF program.
const (
	retAllow        = unix.SECCOMP_RET_ALLOW
	retKill         = unix.SECCOMP_RET_KILL_PROCESS
	retEPERM        = unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)
	retENOSYS       = unix.SECCOMP_RET_ERRNO | uint32(unix.ENOSYS)
	x32Bit          = 0x40000000 // set in the numbers of x32 system calls
	maxInstructions = 4096       // maximum number of instructions that the kernel accepts
)

// assembleFilter compiles the rules to a BPF program. Every block that loads an argument ends in a return, so later
// instructions can rely on the accumulator holding the system call number.
func assembleFilter(r filterRules) ([]unix.SockFilter, error) {
	p := []unix.SockFilter{
		bpfLoad(archOffset), bpfJumpEqual(r.arch, 1, 0), bpfReturn(retKill),
		bpfLoad(syscallNumberOffset),
	}
	if r.killX32 {
		p = append(p, bpfJumpAtLeast(x32Bit, 0, 1), bpfReturn(retKill))
	}
	for _, g := range r.conditional {
		block, err := g.compile()
		if err != nil {
			return nil, err
		}
		p = append(p, block...)
	}
	for _, list := range []struct {
		calls  []uint32
		action uint32
	}{{r.allow, retAllow}, {r.kill, retKill}, {r.unimplemented, retENOSYS}} {
		for _, call := range list.calls {
			p = append(p, bpfJumpEqual(call, 0, 1), bpfReturn(list.action))
		}
	}
	p = append(p, bpfJumpAtLeast(r.highestKnownSyscall+1, 0, 1), bpfReturn(retENOSYS), bpfReturn(retEPERM))
	if len(p) > maxInstructions {
		return nil, fmt.Errorf("filter has %d instructions, but the kernel accepts at most %d", len(p), maxInstructions)
	}
	return p, nil
}

// compile returns the instructions that decide on this call. Other calls jump over them.
func (c conditionalCall) compile() ([]unix.SockFilter, error) {
	var body []unix.SockFilter
	for _, alternative := range c.alternatives {
		body = append(body, compileAlternative(alternative)...)
	}
	body = append(body, bpfReturn(retEPERM))
	if len(body) > 255 {
		return nil, fmt.Errorf("conditions of call %d need %d instructions, but a jump can skip at most 255", c.syscallNumber, len(body))
	}
	return append([]unix.SockFilter{bpfJumpEqual(c.syscallNumber, 0, uint8(len(body)))}, body...), nil
}

// compileAlternative returns instructions that allow the call if all conditions are true, and otherwise
// continue with the instruction after them.
func compileAlternative(conditions []argCondition) []unix.SockFilter {
	var code []unix.SockFilter
	var jumps []int // indexes of the jumps whose false branch must skip to the end
	for _, c := range conditions {
		for half := range 2 {
			mask, want := uint32(c.mask>>(32*half)), uint32(c.want>>(32*half))
			if mask == 0 {
				continue
			}
			code = append(code, bpfLoad(uint32(argsOffset+8*c.argIndex+4*half)))
			if mask != 1<<32-1 {
				code = append(code, bpfAnd(mask))
			}
			jumps = append(jumps, len(code))
			code = append(code, bpfJumpEqual(want, 0, 0))
		}
	}
	code = append(code, bpfReturn(retAllow))
	for _, at := range jumps {
		code[at].Jf = uint8(len(code) - at - 1)
	}
	return code
}

// bpfLoad returns an instruction that loads the 32-bit word at offset in seccomp_data into the accumulator.
func bpfLoad(offset uint32) unix.SockFilter {
	return unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: offset}
}

// bpfAnd returns an instruction that ANDs the accumulator with mask.
func bpfAnd(mask uint32) unix.SockFilter {
	return unix.SockFilter{Code: unix.BPF_ALU | unix.BPF_AND | unix.BPF_K, K: mask}
}

// bpfJumpEqual returns a jump that skips ifTrue instructions if the accumulator equals k, and otherwise ifFalse.
func bpfJumpEqual(k uint32, ifTrue, ifFalse uint8) unix.SockFilter {
	return unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, Jt: ifTrue, Jf: ifFalse, K: k}
}

// bpfJumpAtLeast is like bpfJumpEqual, but tests whether the accumulator is at least k.
func bpfJumpAtLeast(k uint32, ifTrue, ifFalse uint8) unix.SockFilter {
	return unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JGE | unix.BPF_K, Jt: ifTrue, Jf: ifFalse, K: k}
}

// bpfReturn returns an instruction that ends the program with the given seccomp action.
func bpfReturn(action uint32) unix.SockFilter {
	return unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: action}
}
