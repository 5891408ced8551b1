package main

// steps run in this order. A step belongs here only if a real driver could fail it while the stub passes.
var steps = []step{
	{"berth admin doctor accepts the driver", (*suite).checkDoctor},
	{"berth lists the GPUs, and they pass the automatic health check", (*suite).checkInventory},
	{"berth admin node check passes under load", needGPUs(0, (*suite).checkUnderLoad)},
	{"A job sees exactly one GPU, in CUDA and nvidia-smi", needGPUs(1, (*suite).checkOneGPU)},
	{"A job without a GPU has no driver", needGPUs(0, (*suite).checkNoGPU)},
	{"A job with several GPUs copies between them", needGPUs(2, (*suite).checkSeveralGPUs)},
	{"Each rank of a gang gets its own GPU", needGPUs(2, (*suite).checkRanks)},
	{"A job computes on a MIG slice", needGPUs(0, (*suite).checkMIG)},
	{"A setup step uses a GPU, and its image has no driver", needGPUs(1, (*suite).checkSetup)},
	{"Metrics agree with nvidia-smi, and show when a GPU goes idle", needGPUs(1, (*suite).checkMetrics)},
	{"A job keeps its GPU while berthd restarts, and releases it when stopped", needGPUs(1, (*suite).checkRestart)},
	{"A preempted job hands over its GPU, then restarts", needGPUs(1, (*suite).checkPreemption)},
	{"A sleeping service releases its GPU, and a request wakes it", needGPUs(1, (*suite).checkService)},
	{"Two jobs share a GPU, and the one over its fraction is warned", needGPUs(1, (*suite).checkFractions)},
	{"A process outside berth keeps jobs off its GPU", needGPUs(1, (*suite).checkForeignProcess)},
	{"A program's error (Xid 31) is reported, and the GPU stays usable", needGPUs(1, (*suite).checkProgramError)},
}
