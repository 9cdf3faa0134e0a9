//go:build cgo

package nvml

import (
	"context"
	"fmt"
	"slices"

	"github.com/NVIDIA/go-nvml/pkg/nvml"
	"github.com/bulkhead-ai/bulkhead/gpu"
)

// fatalXIDs lists the XID errors after which the whole GPU is unusable. The others affect one process.
var fatalXIDs = []uint64{48, 62, 64, 74, 79, 95, 119, 120}

// eventWaitMillis is how long NVML waits for an event before Watch checks its context again.
const eventWaitMillis = 500

// Watch implements gpu.Driver.
func (d Driver) Watch(ctx context.Context, report func(gpu.Event)) error {
	l, err := openLibrary(d.Log)
	if err != nil {
		return err
	}
	if l.missingFeatures["events"] {
		return fmt.Errorf("%w: events", gpu.ErrUnsupported)
	}
	gpus, err := l.listGPUs()
	if err != nil {
		return err
	}
	set, ret := l.EventSetCreate()
	if err := errorFromReturn("make a set of events", ret); err != nil {
		return err
	}
	defer set.Free()
	for _, c := range gpus {
		known, ret := c.dev.GetSupportedEventTypes()
		if ret == nvml.SUCCESS {
			ret = c.dev.RegisterEvents(known&(nvml.EventTypeXidCriticalError|nvml.EventMigConfigChange), set)
		}
		if ret != nvml.SUCCESS && ret != nvml.ERROR_NOT_SUPPORTED {
			report(gpu.Event{GPU: c.UUID, Detail: errorFromReturn("ask for events", ret).Error()})
		}
	}
	for ctx.Err() == nil {
		e, ret := set.Wait(eventWaitMillis)
		if ret == nvml.ERROR_TIMEOUT {
			continue
		}
		if err := errorFromReturn("wait for events", ret); err != nil {
			return err
		}
		uuid, ret := e.Device.GetUUID()
		if err := errorFromReturn("read the GPU of an event", ret); err != nil {
			return err
		}
		report(convertEvent(uuid, e))
	}
	return ctx.Err()
}

// convertEvent converts an NVML event of the GPU with the given UUID.
func convertEvent(uuid string, e nvml.EventData) gpu.Event {
	if e.EventType == nvml.EventMigConfigChange {
		return gpu.Event{GPU: uuid, Changed: true}
	}
	return gpu.Event{
		GPU:    uuid,
		XID:    int(e.EventData),
		Fatal:  slices.Contains(fatalXIDs, e.EventData),
		Detail: fmt.Sprintf("XID %d", e.EventData),
	}
}
