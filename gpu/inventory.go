package gpu

// Inventory lists the CPU, memory and GPUs that a node can divide among tenants' model servers.
type Inventory struct {
	Boot   string    `json:"boot"`             // the kernel's boot ID; MIG instances do not survive a reboot
	Driver string    `json:"driver,omitempty"` // version of the NVIDIA driver; empty if there is none
	Host   Resources `json:"host"`             // CPU and memory for all model servers of the node together
	GPUs   []Device  `json:"gpus,omitempty"`   // sorted by UUID
}

// Resources is an amount of CPU and host memory.
type Resources struct {
	CPUMilli    int64 `json:"cpu_milli"` // thousandths of a core
	MemoryBytes int64 `json:"memory_bytes"`
}

// Device describes one GPU.
type Device struct {
	UUID        string     `json:"uuid"`  // NVML's UUID, which starts with "GPU-"
	Model       string     `json:"model"` // product name, such as NVIDIA H200
	Bus         string     `json:"bus,omitempty"`
	Minor       int        `json:"minor"` // the N in /dev/nvidiaN
	MemoryBytes int64      `json:"memory_bytes"`
	MIG         bool       `json:"mig"`               // MIG mode is on; otherwise the GPU is allocated only as a whole
	Fault       string     `json:"fault,omitempty"`   // why the GPU cannot be allocated; empty if it is healthy
	Compute     int        `json:"compute,omitempty"` // total number of MIG compute slices: 7 or 4
	Memory      int        `json:"memory,omitempty"`  // total number of MIG memory slices: 8 or 4
	Profiles    []Profile  `json:"profiles,omitempty"`
	Instances   []Instance `json:"instances,omitempty"` // existing MIG instances, including those of other programs, sorted by Start
}

// Profile is a size of MIG instance that a GPU supports.
type Profile struct {
	ID          int    `json:"id"`      // NVML's NVML_GPU_INSTANCE_PROFILE_* constant, which differs from the driver's profile ID
	Name        string `json:"name"`    // such as 1g.18gb; depends on the driver and the board
	Compute     int    `json:"compute"` // number of compute slices
	MemoryBytes int64  `json:"memory_bytes"`
	Starts      []int  `json:"starts"` // memory slices at which an instance can start
	Size        int    `json:"size"`   // number of memory slices
	Max         int    `json:"max"`    // maximum number of instances of this profile on one GPU
}

// SlicePlacement is the location of a slice (a tenant's share of a GPU) on a node: which GPU, and which
// part of it. It identifies at most one slice at a time, and stays valid across reboots.
type SlicePlacement struct {
	Resources
	GPU     string `json:"gpu,omitempty"`     // UUID of the GPU; empty if the slice has none
	Profile string `json:"profile,omitempty"` // name of the MIG profile; empty for a whole GPU
	ID      int    `json:"id,omitempty"`      // ID of the MIG profile (Profile.ID)
	Start   int    `json:"start,omitempty"`   // index of the first memory slice
	Size    int    `json:"size,omitempty"`    // number of memory slices; 0 for a whole GPU
}

// Instance is an existing MIG instance.
type Instance struct {
	ID    int `json:"id"`    // Profile.ID of its profile
	Start int `json:"start"` // index of its first memory slice
	Size  int `json:"size"`  // number of its memory slices

	// UUID identifies the MIG device and changes whenever the instance is created again. It is
	// empty if the instance has no compute instance.
	UUID string `json:"uuid,omitempty"`

	Devices []string `json:"devices,omitempty"` // device files that a model server needs to use it
}
