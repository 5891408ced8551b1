package nvml

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/NVIDIA/go-nvml/pkg/nvml"

	"berth/gpu"
)

// makeSliceArgs is the argument of methodMakeSlice.
type makeSliceArgs struct {
	GPU     string   `json:"gpu"` // UUID
	Profile string   `json:"profile"`
	Start   int      `json:"start"`
	Remove  []string `json:"remove,omitempty"` // UUIDs
}

// MakeSlice implements [gpu.Driver]. The config must have MakeSlices set.
func (d *Driver) MakeSlice(ctx context.Context, uuid string, order gpu.SliceOrder) error {
	if !Detect(d.cfg.Root).Loaded {
		return errNotLoaded
	}
	args := makeSliceArgs{GPU: uuid, Profile: order.Profile, Start: order.Start, Remove: order.Remove}
	return d.call(ctx, d.callSlot, methodMakeSlice, args, &struct{}{})
}

// gpuInstance is a GPU instance: the part of a GPU to which a MIG device belongs.
type gpuInstance struct {
	nvml.GpuInstance
	info    nvml.GpuInstanceInfo
	compute []nvml.ComputeInstance
}

// migProfile is a kind of GPU instance that a GPU offers.
type migProfile struct {
	gpu.MIGProfile
	id uint32
}

// makeSlice destroys the MIG devices in args.Remove, and creates a GPU instance with one compute instance. makeSlice
// is idempotent, and also works if an earlier call was interrupted at any point.
func (s *server) makeSlice(args makeSliceArgs, p *progress) error {
	devices, err := s.listOnce(p)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(devices, func(d *device) bool { return d.info.UUID == args.GPU && d.sliceable != nil })
	if i < 0 {
		return errors.New("GPU isn't responding or isn't in MIG mode")
	}
	parent := devices[i]
	// This tells the parent process, which watches for hangs, which GPU is called next. isWaking allows more time.
	p.beginGPUCall(parent.gpu, true /* isWaking */)
	makeErr := s.makeSliceOn(parent, devices, args, p)
	p.endGPUCalls()
	_, err = s.list(p) // list again, because the handles of removed devices are invalid
	return errors.Join(makeErr, err)
}

func (s *server) makeSliceOn(parent *device, devices []*device, args makeSliceArgs, p *progress) error {
	profiles := s.migProfilesOf(parent)
	at := slices.IndexFunc(profiles, func(o migProfile) bool { return o.Name == args.Profile })
	if at < 0 {
		return fmt.Errorf("GPU doesn't support MIG profile %s", args.Profile)
	}
	wanted := profiles[at]
	instances := instancesOf(parent, profiles)
	isWanted := func(g gpuInstance) bool {
		return g.info.ProfileId == wanted.id && int(g.info.Placement.Start) == args.Start && len(g.compute) > 0
	}
	if slices.ContainsFunc(instances, isWanted) {
		return nil
	}
	for _, g := range instances {
		isRemoved := slices.ContainsFunc(devices, func(d *device) bool {
			return d.info.Parent == args.GPU && d.mig.GPUInstance == int(g.info.Id) && slices.Contains(args.Remove, d.info.UUID)
		})
		// A GPU instance without compute instances is left over from an interrupted call, and is destroyed too.
		if !isRemoved && len(g.compute) > 0 {
			continue
		}
		p.beginGPUCall(parent.gpu, true /* isWaking */) // restarts the time limit for each instance
		if err := g.destroy(); err != nil {
			return fmt.Errorf("remove slice at offset %d: %w", g.info.Placement.Start, err)
		}
	}
	p.beginGPUCall(parent.gpu, true /* isWaking */)
	return s.createInstance(parent, wanted, args.Start)
}

func (s *server) createInstance(parent *device, profile migProfile, start int) error {
	// NVML needs these device nodes. Hosts without nvidia-modprobe lack the nodes.
	nodesErr := makeCapabilityNode(s.settings.Root, "proc/driver/nvidia/capabilities/mig/config")
	place := nvml.GpuInstancePlacement{Start: uint32(start), Size: uint32(profile.Size)} // #nosec G115 -- below ten
	instance, ret := parent.CreateGpuInstanceWithPlacement(&nvml.GpuInstanceProfileInfo{Id: profile.id}, &place)
	if ret != nvml.SUCCESS {
		return errors.Join(fmt.Errorf("create %s GPU instance at offset %d: %s", profile.Name, start, ret.Error()), nodesErr)
	}
	info, ret := instance.GetInfo()
	if ret == nvml.SUCCESS {
		nodesErr = errors.Join(nodesErr, makeCapabilityNode(s.settings.Root, instanceCapability(parent.info.Minor, int(info.Id))))
		ret = createComputeInstance(instance, profile.Compute)
	}
	if ret == nvml.SUCCESS {
		return nil
	}
	err := fmt.Errorf("create %s compute instance at offset %d: %s", profile.Name, start, ret.Error())
	if ret := instance.Destroy(); ret != nvml.SUCCESS {
		err = fmt.Errorf("%w; destroy GPU instance: %s", err, ret.Error())
	}
	return errors.Join(err, nodesErr)
}

// createComputeInstance creates a compute instance with all compute slices of a GPU instance.
func createComputeInstance(g nvml.GpuInstance, slices int) nvml.Return {
	for kind := range nvml.COMPUTE_INSTANCE_PROFILE_COUNT {
		info, ret := g.GetComputeInstanceProfileInfo(kind, nvml.COMPUTE_INSTANCE_ENGINE_PROFILE_SHARED)
		if ret == nvml.SUCCESS && int(info.SliceCount) == slices {
			_, ret := g.CreateComputeInstance(&info)
			return ret
		}
	}
	return nvml.ERROR_NOT_FOUND
}

func (g *gpuInstance) destroy() error {
	for _, c := range g.compute {
		if ret := c.Destroy(); ret != nvml.SUCCESS {
			return fmt.Errorf("destroy compute instance: %s", ret.Error())
		}
	}
	if ret := g.Destroy(); ret != nvml.SUCCESS {
		return fmt.Errorf("destroy GPU instance: %s", ret.Error())
	}
	return nil
}

// instancesOf returns all GPU instances of a GPU.
func instancesOf(parent *device, profiles []migProfile) (found []gpuInstance) {
	for _, profile := range profiles {
		list, ret := parent.GetGpuInstances(&nvml.GpuInstanceProfileInfo{Id: profile.id, InstanceCount: uint32(profile.Instances)}) // #nosec G115 -- below ten
		if ret != nvml.SUCCESS {
			continue
		}
		for _, instance := range list {
			if info, ret := instance.GetInfo(); ret == nvml.SUCCESS {
				found = append(found, gpuInstance{instance, info, computeInstancesOf(instance)})
			}
		}
	}
	return found
}

func computeInstancesOf(g nvml.GpuInstance) (found []nvml.ComputeInstance) {
	for kind := range nvml.COMPUTE_INSTANCE_PROFILE_COUNT {
		info, ret := g.GetComputeInstanceProfileInfo(kind, nvml.COMPUTE_INSTANCE_ENGINE_PROFILE_SHARED)
		if ret != nvml.SUCCESS {
			continue
		}
		if list, ret := g.GetComputeInstances(&info); ret == nvml.SUCCESS {
			found = append(found, list...)
		}
	}
	return found
}

// migSymbols are the functions of NVML that makeSlice needs. Drivers before version 470 lack some.
var migSymbols = []string{
	"nvmlDeviceGetGpuInstanceProfileInfoV", "nvmlDeviceGetGpuInstancePossiblePlacements_v2", "nvmlDeviceGetGpuInstances", "nvmlDeviceGetGpuInstanceById",
	"nvmlDeviceCreateGpuInstanceWithPlacement", "nvmlGpuInstanceGetInfo", "nvmlGpuInstanceDestroy", "nvmlGpuInstanceGetComputeInstanceProfileInfo",
	"nvmlGpuInstanceGetComputeInstances", "nvmlGpuInstanceCreateComputeInstance", "nvmlComputeInstanceDestroy",
	"nvmlDeviceGetGpuInstanceId", "nvmlDeviceGetComputeInstanceId",
}

// migProfilesOf returns the profiles of a GPU in MIG mode; nil: this process makes no slices, or the driver is
// too old.
func (s *server) migProfilesOf(d *device) (profiles []migProfile) {
	if !s.settings.MakeSlices || !s.lib.hasAll(migSymbols...) {
		return nil
	}
	for kind := range nvml.GPU_INSTANCE_PROFILE_COUNT {
		info, ret := d.GetGpuInstanceProfileInfoV(kind).V2()
		if ret != nvml.SUCCESS {
			continue
		}
		profile := migProfile{id: info.Id, MIGProfile: gpu.MIGProfile{
			Name: profileName(info.Name[:]), MemoryMiB: int64(info.MemorySizeMB), // #nosec G115 -- MiB of a memory
			Compute: int(info.SliceCount), Instances: int(info.InstanceCount),
		}}
		places, ret := d.GetGpuInstancePossiblePlacements(&nvml.GpuInstanceProfileInfo{Id: info.Id})
		if ret != nvml.SUCCESS || len(places) == 0 || profile.Name == "" || profile.Instances == 0 {
			continue
		}
		profile.Size = int(places[0].Size)
		for _, place := range places {
			profile.Starts = append(profile.Starts, int(place.Start))
		}
		profiles = append(profiles, profile)
	}
	return profiles
}

// profileName returns the name of a profile, such as "1g.10gb". Some drivers begin the name with "MIG".
func profileName(text []int8) string {
	var name strings.Builder
	for _, c := range text {
		if c == 0 {
			break
		}
		name.WriteByte(byte(c)) // #nosec G115 -- the same bits
	}
	return strings.TrimPrefix(name.String(), "MIG ")
}
