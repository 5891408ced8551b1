package runtime

import "berth/gpu"

// RDMA describes a host's remote direct memory access devices that containers can use. Package runtime/rdma discovers
// them. The zero value means that there are none.
type RDMA struct {
	// IsRoCE is true for RDMA over Ethernet, and false for InfiniBand.
	IsRoCE bool
	// Names lists the device names, such as mlx5_0.
	Names []string
	// Nodes lists the device nodes to pass in Spec.DeviceNodes.
	Nodes []gpu.DeviceNode
	// Interfaces lists the network interfaces to pass in NetworkSpec.RoCEInterfaces.
	Interfaces []string
}
