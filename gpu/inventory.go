package gpu

// Inventory is what a node offers to slices.
type Inventory struct {
	Boot   string    `json:"boot"`             // the kernel's boot id: MIG instances of an earlier boot are gone
	Driver string    `json:"driver,omitempty"` // version of NVIDIA's driver; empty = no driver
	Host   Resources `json:"host"`             // processor time and memory for all model servers of the node
	GPUs   []Device  `json:"gpus,omitempty"`   // sorted by UUID
}

// Resources is processor time and main memory.
type Resources struct {
	CPUMilli    int64 `json:"cpu_milli"` // thousandths of a core
	MemoryBytes int64 `json:"memory_bytes"`
}

// Device is one GPU.
type Device struct {
	UUID        string     `json:"uuid"`  // as NVML has it: GPU-...
	Model       string     `json:"model"` // such as NVIDIA H200
	Bus         string     `json:"bus,omitempty"`
	Minor       int        `json:"minor"` // N of /dev/nvidiaN
	MemoryBytes int64      `json:"memory_bytes"`
	MIG         bool       `json:"mig"`               // MIG mode is on: the card is cut into instances, else it is given whole
	Fault       string     `json:"fault,omitempty"`   // why the card takes no new slice; empty = it is sound
	Compute     int        `json:"compute,omitempty"` // compute slices of all instances together: 7, or 4
	Memory      int        `json:"memory,omitempty"`  // memory slices: 8, or 4
	Profiles    []Profile  `json:"profiles,omitempty"`
	Instances   []Instance `json:"instances,omitempty"` // that exist now, also of others; sorted by Start
}

// Profile is a kind of MIG instance that a card offers.
type Profile struct {
	ID          int    `json:"id"`   // NVML's enum NVML_GPU_INSTANCE_PROFILE_*, not the driver's number
	Name        string `json:"name"` // such as 1g.18gb; depends on driver and board
	Compute     int    `json:"compute"`
	MemoryBytes int64  `json:"memory_bytes"`
	Starts      []int  `json:"starts"` // possible first memory slices
	Size        int    `json:"size"`   // memory slices
	Max         int    `json:"max"`    // instances of this profile on one card
}

// SlicePlacement is where a slice is. In the life of a node it names at most one slice at a time,
// and after a reboot the same one again.
type SlicePlacement struct {
	Resources
	GPU     string `json:"gpu,omitempty"`     // UUID; empty = the slice has no GPU
	Profile string `json:"profile,omitempty"` // name; empty = the whole card
	ID      int    `json:"id,omitempty"`      // Profile.ID
	Start   int    `json:"start,omitempty"`   // first memory slice
	Size    int    `json:"size,omitempty"`    // memory slices; 0 = the whole card
}

// Instance is a MIG instance that exists.
type Instance struct {
	ID      int      `json:"id"` // Profile.ID
	Start   int      `json:"start"`
	Size    int      `json:"size"`
	UUID    string   `json:"uuid,omitempty"`    // of the MIG device, new with each creation; empty = there is no compute instance in it
	Devices []string `json:"devices,omitempty"` // nodes in /dev that its server needs
}
