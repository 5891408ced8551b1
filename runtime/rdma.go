package runtime

import "berth/gpu"

// RDMA describes the devices for remote direct memory access that containers can use on a host. Package runtime/rdma
// finds the devices. The zero value means no devices.
type RDMA struct {
	IsRoCE     bool             // RDMA over Ethernet; false: InfiniBand
	Names      []string         // of the devices, such as mlx5_0
	Nodes      []gpu.DeviceNode // for Spec.DeviceNodes
	Interfaces []string         // for NetworkSpec.RoCEInterfaces
}
