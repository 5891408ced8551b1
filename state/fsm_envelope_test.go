package state

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/google/go-cmp/cmp"

	"berth/gpu"
	"berth/internal/message"
	"berth/model"
	"berth/model/process"
	"berth/state/memdb"
)

var sampleTime = time.Date(2026, 1, 2, 3, 4, 5, 6000, time.UTC)

var sampleCaller = Caller{RequestID: "q1", Principal: "alice", Key: "k1", Role: model.RoleClusterAdmin,
	IdempotencyKey: &IdempotencyKey{Scope: "scope", Body: "body"}}

// sampleCommands returns a command of each type with all fields set.
func sampleCommands() []Command {
	unused := model.UnusedTime{BrokenMS: 3, IdleMS: 2}
	spec := model.RunSpec{Image: "demo:latest", ImageDigest: "sha256:1", Command: []string{"run", "${port}"},
		Env: []process.EnvVar{{Name: "TOKEN", Value: "${token}"}}, Ports: []model.Port{{Name: "web", Number: "8888", Protocol: "HTTP"}},
		VolumePath: "/home", Probe: &model.Probe{HTTPPath: "/", Port: "web", Timeout: 5}, StopGrace: 30, Stoppable: true}
	template := model.Template{Name: "demo", Description: "d",
		Spec: model.Spec{Image: "demo:latest", Command: []string{"run", "${port}"}, Env: []process.EnvVar{{Name: "A", Value: "b"}},
			Ports: spec.Ports, VolumePath: "/home", Probe: spec.Probe, StopGrace: new(int64(30))},
		Variables: []model.Variable{{Name: "port", Type: model.VarInt, Description: "d", Default: "8888", Options: []string{"8888"}}},
		Resources: model.Resources{GPUCount: 1, GPUType: "a100", CPUMilli: 1000, MemoryMiB: 1024, StorageMiB: 10},
		Kind:      model.KindInteractive, PolicyRequest: model.PolicyRequest{StoragePolicy: "retain"}}
	suggestion := &Suggestion{Node: "n1", Devices: []model.DeviceAllocation{{UUID: "GPU-0", Milli: 1000}}, Reason: "r", Message: "m", Kind: SuggestFail}
	epoch := gpu.Epoch{Incarnation: 1, Index: 7}
	retention := &model.Retention{Unit: "hours", Value: 12}
	return []Command{
		&InitCluster{ID: "c1", Name: "berth", Workspace: "w0", Templates: []model.Template{template}},
		&RaiseVersion{To: 2},
		&CreateWorkspace{ID: "w1", Name: ptr("Team"), Slug: "team", Description: ptr("d"), Settings: []byte(`{"a":1}`), Plan: model.PlanPro, Retention: retention},
		&UpdateWorkspace{ID: "w1", Name: ptr("Team"), ClearName: true, Description: ptr(""),
			Settings: []byte(`{}`), Retention: retention, Limits: model.LimitChanges{MaxConcurrentRuns: some(int64(4))}},
		&ArchiveWorkspace{ID: "w1"},
		&PutTemplate{Template: template},
		&DeleteTemplate{Name: "demo"},
		&CreateInstance{ID: "i1", Workspace: "w1", Project: "p", Name: "dev", Description: "d",
			Template:  model.TemplateRef{Name: "demo", Variables: map[string]string{"port": "8888", "a": "b"}, Description: "d"},
			Secrets:   map[string]model.SealedSecret{"token": {KeyID: "k", Nonce: []byte{1}, Ciphertext: []byte{2}}},
			Resources: template.Resources, Kind: model.KindJob, Spec: spec,
			Policies: model.Policies{StoragePolicy: "retain:3", FailoverAfter: 60}, ToBeDeletedAt: sampleTime,
			Start: true, Run: "r1"},
		&StartInstance{ID: "i1", Run: "r2", ImageDigest: "sha256:2"},
		&StopInstance{ID: "i1"},
		&RestartInstance{ID: "i1", Run: "r3", ImageDigest: "sha256:3"},
		&DeleteInstance{ID: "i1"},
		&PlaceRuns{Placements: []Placement{{Run: "r1", Suggestion: *suggestion}}},
		&Report{model.Report{Node: "n1", Stamp: model.BootTimestamp{BootID: "b", BoottimeMS: 5},
			Facts: &model.NodeFacts{Name: "host", BootID: "b", Version: "1", Kernel: "6.1", Arch: "amd64", Runtime: "containerd 1.6.20",
				CPUMilli: 1, MemoryMiB: 2, StorageMiB: 3, CapacityNote: "n", GPUSource: "simulated", GPUMessage: "m",
				DriverVersion: "550", CUDAVersion: "12.4", PublishAddress: "127.0.0.1"},
			Devices: &gpu.Inventory{Source: "simulated", Devices: []gpu.Info{{UUID: "GPU-0", Model: "NVIDIA A100", Type: "A100", NUMANode: -1}},
				Links: []gpu.Link{{A: "GPU-0", B: "GPU-1", NVLink: 12, PCIe: gpu.LinkSwitch}}},
			Images: &[]model.NodeImage{{Reference: "demo:latest", Digest: "sha256:1", Size: 5}},
			Ready:  &model.Readiness{Ready: true, Reason: "r", Text: message.New("m")},
			Runs: []model.RunReport{{Run: "r1", Epoch: epoch, Phase: model.PhaseFailed, Reason: "r", Message: "m", ExitCode: ptr(0), OOM: true,
				Access: []model.AccessInfo{{Type: "NODE_PORT", Protocol: "HTTP", Host: "h", Port: 1, Name: "web"}}, LivedMS: 6}},
			Released: []model.DeviceRelease{{Device: "GPU-0", Run: "r1", Epoch: epoch, Stuck: true, Text: message.New("m")}},
			Orphans:  &[]model.Orphan{{Container: "c", Cluster: "c0", Epoch: epoch, Devices: []string{"GPU-0"}, Reason: "r"}},
			Health:   []model.DeviceHealth{{Device: "GPU-0", Health: gpu.Unhealthy, Reason: "r", Text: message.New("m")}},
		}},
		// New fields have samples of their own, so that the golden lines of the samples above
		// don't change.
		&CreateInstance{ID: "i1", Workspace: "w1", Name: "dev", Template: model.TemplateRef{Name: "demo"}, Resources: template.Resources,
			Kind: model.KindJob, Spec: spec, Policies: model.Policies{RestartPolicy: model.RestartPolicy{Mode: model.RestartAlways, MaxRestarts: 3}}, Volume: "r0"},
		&StartInstance{ID: "i1", Run: "r2", FreshVolume: true},
		&Report{model.Report{Node: "n1", Stamp: model.BootTimestamp{BootID: "b", BoottimeMS: 5},
			Facts:   &model.NodeFacts{Name: "host", BootID: "b", Sharing: "mps"},
			Devices: &gpu.Inventory{Source: "nvml", Devices: []gpu.Info{{UUID: "GPU-0", Unusable: "MIG is on", Capability: "8.0"}}},
			Volumes: []model.VolumeReport{{ID: "r1", OnDisk: true, Deleted: true, Message: "m"}}}},
		&Tick{},
		&InstallTemplates{Templates: []model.Template{template}},
		&RemoveVolume{ID: "r1"},
		&KeepVolume{ID: "r1", Until: sampleTime, Undo: true},
		&SetRegistry{Host: "ghcr.io", Username: "me", Password: model.SealedSecret{KeyID: "k", Nonce: []byte{1}, Ciphertext: []byte{2}}},
		&RemoveRegistry{Host: "ghcr.io"},
		&UpdateWorkspace{ID: "w1", Ceilings: model.LimitChanges{DailyBudget: some(int64(7))},
			Plan: ptr(model.PlanPro), KillSwitch: ptr(true), IsDefault: ptr(true),
			Limits: model.LimitChanges{DailyBudget: model.Optional[int64]{Set: true},
				UserDailyBudget: some(int64(5)), SpendingLimit: some(model.MaxMoney), MonthlyRuns: some(int64(0))}},
		&CreateInstance{ID: "i1", Workspace: "w1", Impossible: &model.Error{Code: "gpu_kind_absent", Text: message.New("m")},
			Spec: model.RunSpec{MaxDuration: 60}},
		&Report{model.Report{Node: "n1", Expired: []string{"r1"}}},
		&UpdateCluster{Name: ptr("lab"), KillSwitch: ptr(false),
			Defaults: model.DefaultsChange{Plan: ptr(model.PlanPro), WorkspaceLimitsChange: model.WorkspaceLimitsChange{
				LimitTable: model.LimitChanges{UserDailyBudget: some(int64(1)), MaxConcurrentRuns: some(int64(2))},
				Ceilings:   model.CeilingChanges{LimitTable: model.LimitChanges{DailyBudget: some(int64(3))}}}},
			Limits: model.LimitChanges{DailyBudget: some(int64(9)), MaxConcurrentRuns: some(int64(4))}},
		&FoldHistory{Before: 7, Runs: []string{"r1"}},
		&DeleteWorkspace{ID: "w1"},
		&BlockUser{Workspace: "w1", User: "bob", Blocked: true},
		&UpdateInstance{ID: "i1", ToBeDeletedAt: some(sampleTime)},
		&StartExternal{Run: "r1", Workspace: "w1", User: "bob"},
		&RenewExternal{Run: "r1"},
		&EndExternal{Run: "r1", Phase: model.PhaseFailed},
		&RenewLeases{Node: "n1", Stamp: model.BootTimestamp{BootID: "b", BoottimeMS: 5}, Runs: []model.RunLifetime{{Run: "r1", LivedMS: 6}}},
		&ExpireLeases{Term: 2, Runs: []ExpiredLease{{Run: "r1", Grant: 3}}},
		&SetReachable{Node: "n1", Reachable: true},
		&SetPrice{Resource: "gpu", GPUType: "A100", Node: "n1", Amount: 8},
		&RemovePrice{Resource: "cpu"},
		&CordonNode{Node: "n1", On: true},
		&DrainNode{Node: "n1", Off: true, Seconds: 60},
		&FenceNode{Node: "n1"},
		&RemoveNode{Node: "n1", LoseVolumes: true},
		&ReapOrphan{Node: "n1", Container: "c"},
		&AdoptOrphan{Node: "n1", Container: "c", Stamp: &model.BootTimestamp{BootID: "b", BoottimeMS: 5}},
		&CreateToken{ID: "t1", Role: model.NodeWorker, Hash: "h", Uses: 3, TTLSeconds: 60},
		&RevokeToken{ID: "t1"},
		&SetMember{Workspace: "w1", User: "bob", Role: model.RoleAdmin, New: true},
		&RemoveMember{Workspace: "w1", User: "bob"},
		&CreateProject{ID: "p1", Workspace: "w1", Title: "t", Description: ptr("d"), Icon: ptr("i"), Status: "s", Settings: []byte(`{"a":1}`)},
		&UpdateProject{ID: "p1", Title: ptr("t"), Description: ptr(""), Icon: ptr("i"), Status: ptr("s"), Settings: []byte(`{}`)},
		&DeleteProject{ID: "p1"},
		&UpdateWorkspace{ID: "w1", Slug: ptr("team")},
		&DeleteWorkspace{ID: "w1", Idle: true},
		&AdmitNode{Token: "t1", Secret: "h", Node: "n1", Name: "host", Role: model.NodeServer, Address: "10.0.0.1:7181", Key: "k"},
		&IdentifyNode{Node: "n1", Name: "host", Role: model.NodeServer, Address: "10.0.0.1:7181", Key: "k"},
		&LoadSnapshot{Restore: "x", Number: 1, Data: []byte{7}},
		&RestoreSnapshot{Restore: "x", Parts: 2, SHA256: []byte{8}},
		&RaiseIncarnation{},
		&ResetClock{},
		&CreateKey{ID: "k1", Kind: model.KeyWorkspace, Hash: "h", Name: "ci", User: "bob", Workspace: "w1", TTLSeconds: 60},
		&RotateKey{ID: "k1", Hash: "h"},
		&RevokeKey{ID: "k1"},
		&NoteKeyUse{Used: map[string]int64{"k1": 5}},
		&UpdateCluster{Creation: ptr(model.CreationByAnyone)},
		&CreateInstance{ID: "i1", Workspace: "w1", Policies: model.Policies{Priority: -5}},
		&CreateInstance{ID: "i1", Workspace: "w1", Policies: model.Policies{Preemptible: true}},
		&PlaceRuns{Placements: []Placement{{Run: "r1", Suggestion: Suggestion{Node: "n1",
			Stamp: &model.BootTimestamp{BootID: "b", BoottimeMS: 5}, PlaceReserved: true, Victims: []string{"r2"}}}}},
		&CreateInstance{ID: "i1", Workspace: "w1", Name: "train", Kind: model.KindJob, Start: true, Ranks: []string{"r1", "r2"}},
		&SetImageNames{Images: []NamedImage{{Reference: "demo:latest", Digest: "sha256:1"}}},
		&Report{model.Report{Node: "n1", Images: &[]model.NodeImage{{Reference: "demo:latest", Digest: "sha256:1", Pulled: true}}}},
		&Report{model.Report{Node: "n1", Facts: &model.NodeFacts{Name: "host", BootID: "b", DNSProblem: message.New("m")}}},
		&CreateInstance{ID: "i1", Workspace: "w1", Spec: model.RunSpec{PidsLimit: 100, ShmMiB: 64}},
		&PutTemplate{Template: model.Template{Name: "demo", Spec: model.Spec{PidsLimit: new(int64(100)), ShmMiB: new(int64(64))}}},
		&SetSecret{Name: "TOKEN", Workspace: "w1", Value: model.SealedSecret{KeyID: "k", Nonce: []byte{1}, Ciphertext: []byte{2}}, Shared: true},
		&RemoveSecret{Name: "TOKEN", Workspace: "w1", Shared: true},
		&CreateInstance{ID: "i1", Workspace: "w1", Spec: model.RunSpec{Secrets: []model.SecretRef{{Name: "TOKEN", Env: "HF_TOKEN"}}}},
		&CreateInstance{ID: "i1", Workspace: "w1", Spec: model.RunSpec{Shares: []model.ShareMount{{Name: "imagenet", Target: "/data"}}}},
		&PutTemplate{Template: model.Template{Name: "demo", Spec: model.Spec{Shares: []model.ShareMount{{Name: "imagenet", Target: "/data"}}}}},
		&Report{model.Report{Node: "n1", Shares: &[]model.Share{{Name: "imagenet", Path: "/srv/imagenet", ReadOnly: true, Workspaces: []string{"w1"},
			Problem: "p", Note: "n", SizeMiB: 2, FreeMiB: 1}}}},
		&CreateInstance{ID: "i1", Workspace: "w1", Spec: model.RunSpec{Entrypoint: []string{"sh"}, Init: ptr(false)}},
		&PutTemplate{Template: model.Template{Name: "demo", Spec: model.Spec{Entrypoint: []string{"sh"}, Init: ptr(true)}}},
		&CreateInstance{ID: "i2", Workspace: "w1", Name: "train", Spec: model.RunSpec{Upload: &model.Upload{ID: "u1", Size: 5, Node: "n1"}, WorkDir: "/data/train"}},
		&ClearDevice{UUID: "GPU-0"},
		&ForgetDevice{UUID: "GPU-0"},
		&SetWorkspaceImageNames{Workspace: "w1", Owner: "anna", Images: []NamedImage{{Reference: "demo:latest", Digest: "sha256:1"}}},
		&CreateWorkspace{ID: "w1", Slug: "team", AdjustSlug: true},
		&CreateProject{ID: "p1", Workspace: "w1", Title: "t", LeadType: ptr("agent"), LeadID: ptr("a1")},
		&UpdateProject{ID: "p1", LeadType: ptr("member"), LeadID: ptr("bob")},
		&CreateKey{ID: "k1", Kind: model.KeyWorkspace, Hash: "h", Workspace: "w1", AllowedIPs: []string{"10.0.0.0/8"}, ReadOnly: true, Service: true},
		&StartStep{ID: "s1", Run: "r1", Model: "gpt", Estimate: 5},
		&EndStep{ID: "s1", Run: "r1", Cost: ptr(int64(6)), PromptTokens: 7, CompletionTokens: 8},
		&SetModelPrice{Model: "gpt", Input: 5, Output: 6},
		&RemoveModelPrice{Model: "gpt"},
		&AddAuthorizedKey{ID: "s1", Workspace: "w1", Name: "laptop", PublicKey: "ssh-ed25519 AAAA"},
		&RemoveAuthorizedKey{ID: "s1", Workspace: "w1"},
		&KeepInstance{ID: "i1", Until: sampleTime, Undo: true},
		&UpdateWorkspace{ID: "w1", DefaultIdleTimeout: ptr(int64(3600))},
		&Report{model.Report{Node: "n1", Stamp: model.BootTimestamp{BootID: "b", BoottimeMS: 5},
			Idle: &[]model.RunIdle{{Run: "r1", Epoch: epoch, IsIdle: true}}}},
		&CreateInstance{ID: "i1", Workspace: "w1", Name: "dev", Template: model.TemplateRef{Name: "demo"}, Resources: template.Resources,
			Kind: model.KindInteractive, Spec: model.RunSpec{Image: "demo:latest", Stoppable: true, IdleTimeout: 3600}},
		&PutTemplate{Template: model.Template{Name: "demo", Spec: model.Spec{Image: "demo:latest", IdleTimeout: new(int64(3600))}}},
		&Report{model.Report{Node: "n1", Stamp: model.BootTimestamp{BootID: "b", BoottimeMS: 5},
			ProgramErrors: []model.RunProgramError{{Run: "r1", Epoch: epoch, Reason: "xid_31", Message: "m"}}}},
		&EvictRuns{Runs: []string{"r1"}},
		&CreateInstance{ID: "i1", Workspace: "w1", Spec: model.RunSpec{OnFault: model.FaultEvict}},
		&PutTemplate{Template: model.Template{Name: "demo", Spec: model.Spec{OnFault: model.FaultExclude}}},
		&Report{model.Report{Node: "n1", Facts: &model.NodeFacts{Name: "host", BootID: "b", OnFault: model.FaultObserve}}},
		&RenewLeases{Node: "n1", Stamp: model.BootTimestamp{BootID: "b", BoottimeMS: 5}, Runs: []model.RunLifetime{{Run: "r1", LivedMS: 6, Unused: unused}}},
		&PutTemplate{Template: model.Template{Name: "demo", Spec: model.Spec{Image: "demo:latest", IdleTimeout: new(int64(3600))}}},
		&Report{model.Report{Node: "n1", Stamp: model.BootTimestamp{BootID: "b", BoottimeMS: 5},
			Runs: []model.RunReport{{Run: "r1", Epoch: epoch, Phase: model.PhaseFailed, Reason: "r", Message: "m", LivedMS: 6, Unused: unused}}}},
		&Report{model.Report{Node: "n1", Health: []model.DeviceHealth{{Device: "GPU-0", Health: gpu.Unhealthy, HealthCheck: &gpu.HealthCheck{
			Failure: "f", ToDevice: 1, FromDevice: 2, ToPeer: 3, LoadSeconds: 4, Temperature: 5, Note: "n"}}}}},
		&AdmitNode{Token: "t1", Secret: "h", Node: "n1", Name: "host", Role: model.NodeWorker, Key: "k", From: "10.0.0.1"},
		&RaiseIncarnation{RaftGroup: model.RaftGroup{ID: "g2", Replaced: []string{"g1"}}},
		&CreateInstance{ID: "i1", Workspace: "w1", LocalFolder: model.LocalFolder{ID: "f", Name: "train", Path: "laptop:~/train"}},
		&PutTemplate{Template: model.Template{Name: "demo", Spec: model.Spec{Ports: []model.Port{{Name: "web", Number: "80", Protocol: "HTTP", Publish: true}}}}},
		&ResetNodeKey{Node: "n1"},
		&UpdateInstance{ID: "i1", Name: ptr("n"), Description: ptr(""), Project: ptr(""),
			Spec: model.Spec{IdleTimeout: ptr(int64(0))}, Policies: model.PolicyRequest{Priority: ptr(0)},
			Resources: model.ResourceRequest{GPUCount: ptr(0), GPUVendor: ptr("v"), GPUType: ptr("t"), GPUMemoryMiB: ptr(int64(1)),
				GPUFraction: ptr(2), CPUMilli: ptr(int64(3)), MemoryMiB: ptr(int64(4)), StorageMiB: ptr(int64(5))}},
		&StoreAnswer{},
		&CreateKey{ID: "k1", Kind: model.KeyAdmin, Hash: "h", ReadContents: true},
		&RevokeKey{ID: "k1", KeepIssued: true},
		&AcceptNode{Node: "n1", IfIndex: 7},
		&UpdateCluster{AutoAccept: new(model.AutoAcceptAlways)},
		&UpdateWorkspace{ID: "w1", SlugUnconfirmed: new(false)},
		&Report{model.Report{Node: "n1", Facts: &model.NodeFacts{MaxStorageMiB: 5}}},
		&PlaceRuns{Placements: []Placement{{Run: "r1", Suggestion: Suggestion{Blockers: []string{"r2"}}}}},
		&CreateInstance{ID: "i1", After: []model.Dependency{{Job: "a", Condition: model.AfterAny, ID: "i0", IsLost: true}}},
		&UpdateInstance{ID: "i1", After: &[]model.Dependency{}},
		&CreateInstance{ID: "i1", JobArray: &model.ArraySpec{Indexes: "0-9%2",
			Sweep: []model.SweepParameter{{Name: "lr", Values: []string{"0.1"}}}}, Budget: new(int64(5))},
		&UpdateInstance{ID: "i1", Budget: model.Some(int64(5))},
		&Report{model.Report{Node: "n1", Volumes: []model.VolumeReport{{ID: "v1", TrimIndex: 7, IsEmpty: true}}}},
		&CreateReservation{ID: "v1", Name: "course", Workspace: "w1", User: "anna", GPUCount: 8, GPUType: "H100",
			Node: "n1", From: unixMicro(1e15), Until: unixMicro(2e15), Seconds: 60, Preferred: []string{"GPU-1"}},
		&DeleteReservation{ID: "v1"},
		&UpdateWorkspace{ID: "w1", Limits: model.LimitChanges{GuaranteedGPUs: some(int64(8))}},
		&PlaceRuns{Placements: []Placement{{Run: "r1", Suggestion: Suggestion{Node: "n1", Kind: SuggestPreempt, PreemptReason: model.PreemptOvertakers}}}},
		&AddTarget{ID: "t1", Name: "chat", On: []model.NotificationKind{model.NotifyEnded}, Destination: model.Destination{Service: "webhook", Address: "a",
			URL: model.SealedSecret{KeyID: "k", Nonce: []byte{1}, Ciphertext: []byte{2}}, Fingerprint: "f",
			SigningSecret: &model.SealedSecret{KeyID: "k", Nonce: []byte{3}, Ciphertext: []byte{4}}}},
		&RemoveTarget{ID: "t1"},
		&TestTarget{ID: "t1"},
		&RecordDelivery{Target: "t1", Through: QueuePlace{Index: 7, Number: 1}, Dropped: 2, Test: 5, Error: "e", IsDiscarded: true},
		&TransferInstance{ID: "i1", To: "bob", NewID: "i2", Variables: map[string]string{"a": "b"}, Env: []process.EnvVar{{Name: "A", Value: "b"}},
			Secrets: map[string]model.SealedSecret{"token": {KeyID: "k", Nonce: []byte("n"), Ciphertext: []byte("c")}}},
		&TransferVolumeOwnership{ID: "r1", To: "bob"},
		&UpdateInstance{ID: "i1", Impossible: &model.Error{Code: "gpu_count_impossible", Text: message.New("m")}},
		&PlaceRuns{Placements: []Placement{{Run: "r1", Revision: 2, Suggestion: Suggestion{IsBackfill: true}}}},
		&Report{model.Report{Node: "n1", Facts: &model.NodeFacts{DiskProblem: "m"}}},
		&UpdateCluster{Limits: model.LimitChanges{MonthlyBudget: some(int64(7))}},
		&UpdateInstance{ID: "i1", WebUsers: &[]string{"bob"}},
		&CreateInstance{ID: "i1", Workspace: "w1", WebUsers: []string{"bob"}},
		&Report{model.Report{Node: "n1", Facts: &model.NodeFacts{
			GangInterface: model.NetworkInterface{Name: "eth0", Address: "a", SpeedMbit: 1, MTU: 2}, FasterInterface: model.NetworkInterface{Name: "ib0"}}}},
		&CreateInstance{Workspace: "w1", Ranks: []string{"r1"}, HasLauncher: true},
		&DrainDevice{UUID: "GPU-1", Source: "dcgm", Reason: "r", DeadlineSeconds: 1, DurationSeconds: 2, Until: unixMicro(1e15)},
		&EnableDevice{UUID: "GPU-1", Source: "dcgm", All: true},
		&RepairDevice{UUID: "GPU-1", Reboot: true, StopServices: []string{"all"}, DeadlineSeconds: ptr[int64](0)},
		&CancelRepair{UUID: "GPU-1"},
		&UpdateWorkspace{ID: "w1", OnFault: new(model.FaultEvict)},
		&UpdateNode{Node: "n1", SetLabels: map[string]string{"pool": "teaching", "rack": "b"}, RemoveLabels: []string{"room"}, NoRuns: new(true)},
		&UpdateWorkspace{ID: "w1", Pools: &[]string{"open", "teaching"}},
		&CreateToken{ID: "k1", Role: model.NodeServer, Hash: "hash", Labels: map[string]string{"rack": "b"}, NoRuns: true},
		&SetNodeRole{Node: "n1", Role: model.NodeServer},
		&PromoteNode{Node: "n1", Key: "k", Address: "a:1", Problem: "p"},
		&DemoteNode{Node: "n1"},
		&UpdateCluster{ServerAddresses: &[]string{"berth.example.org:7181"}},
		&RaiseVersion{To: 2, Release: "v0.2.0"},
		&InitCluster{ID: "c1", Version: 1},
		&UpdateCluster{HoldsVersion: new(true)},
		&Report{model.Report{Node: "n1", Facts: &model.NodeFacts{ClusterVersion: 1}}},
		&PriceRuns{Runs: []RunToPrice{{Run: "r1", Reported: &model.RunLifetime{Run: "r1", LivedMS: 1}, ReportAgeMS: 2}}},
		&ChargeRuns{Runs: []model.RunLifetime{{Run: "r1", LivedMS: 1}}},
		&RemoveUser{User: "bob", KeepIssued: true},
		&EnterInstance{ID: "i1", Entrance: EnterByExec},
		&WakeService{ID: "i1"},
		&UpdateCluster{RequiresLogin: new(true)},
		&PruneJobs{Workspace: "w1", Jobs: []string{"j1", "j2"}, EndedBy: time.Unix(1700000000, 0).UTC()},
		&UpdateInstance{ID: "j1", Keep: new(true)},
		&Report{model.Report{Node: "n1", Facts: &model.NodeFacts{LogProblem: "m"}}},
		&MoveVolume{ID: "v1", Node: "n2"},
		&EndMove{Volume: "v1", File: "f1", Error: "m"},
		&BackUpVolume{ID: "v1"},
		&EndBackup{ID: "c1", Error: "m", Head: "s", DataMiB: 2, StoredMiB: 1, AgeMS: 3},
		&MarkBackupDamaged{ID: "c1", Problem: "m"},
		&RemoveBackup{ID: "c1"},
		&ForgetBackup{ID: "c1", FreedMiB: 1},
		&RestoreVolume{Instance: "i1", Backup: "c1"},
		&ShowBackup{ID: "c1"},
		&DrainNode{Node: "n1", Volumes: true},
		&UpdateCluster{BackupIntervalSeconds: new(int64(600)), Bucket: &model.Bucket{URL: "https://s3.example/b", AccessKey: "a"}, TrustsWorkerDisks: new(true)},
		&UpdateBackups{Subjects: []model.Subject{LogOf("r1")}},
		&OutdateBackups{Volume: "v1"},
		&LiftRetention{},
		&UpdateWorkspace{ID: "w1", Limits: model.LimitChanges{MaxDuration: some(int64(28800)), IdleTimeout: some(int64(7200))}},
		&UpdateInstance{ID: "i1", MaxParallel: ptr(4)},
		&UpdateReservation{ID: "v1", Workspace: "w1", User: new("anna"), GPUCount: new(8), From: unixMicro(1e15), StartsNow: true, Until: unixMicro(2e15), Seconds: 60},
		&Report{model.Report{Node: "n1", GPUMemory: &[]model.RunGPUMemory{{Run: "r1", Epoch: epoch, UsedMiB: 5}}}},
		&UpdateWorkspace{ID: "w1", DefaultResultsAccess: new(model.ResultsMembers)},
		&UpdateInstance{ID: "i1", Policies: model.PolicyRequest{ResultsAccess: model.ResultsMembers}},
		&LoseBucket{Claim: "c"},
		&BeginRecovery{Node: "n1", Recovery: model.Recovery{WaitSeconds: 60, TrustsBackups: true}, MovedStore: new("n2"),
			Bucket: &model.Bucket{URL: "https://s3.example/b", Claim: model.BucketClaim{ID: "c", Cluster: "x", Replaces: "b"}, IsReadOnly: true}},
		&ReplaceNamesake{Node: "n1", Name: "gpu-1"},
		&EndRecovery{},
		&RestoreNode{Node: "n1", TrustBackups: true},
		&UpdateCluster{IsKeySaved: new(true)},
		&AdoptBackup{BackupRecord{Backup: model.Backup{ID: "c1", Subject: model.VolumeSubject("v1")}, Volume: &model.Volume{ID: "v1"}}},
		&DropBackups{IDs: []string{"c1"}},
		&EndStoreRead{Target: "n1"},
		&DeleteInstance{ID: "i1", IsFinal: true},
		&RemoveVolume{ID: "r1", Purge: true},
		&WithdrawImage{Digest: "sha256:1", Message: "CVE-1"},
		&ReinstateImage{Digest: "sha256:1"},
		&ClearCaches{Workspace: "w1"},
		&SignOut{User: "bob", Workspace: "w1", Session: "s1"},
		&ReinstateUser{User: "bob"},
		&SetProviderRole{User: "bob", Workspace: "w1", Role: model.RoleMember, ClaimedAt: unixMicro(1e15), OnlyDemotes: true},
		&RecordSnapshot{At: time.Unix(1_700_000_000, 0).UTC(), FolderInBucket: "f"},
		&RereadBucket{},
		&FinishSetup{Job: "j1", Run: "r1", Digest: "sha256:1", Blobs: []model.ImageBlob{{Digest: "sha256:2", Bytes: 1}},
			Setup: model.SetupImage{Key: "k", Notice: "n"}, Failure: "m"},
		&AnnounceOutage{ID: "i1", Reason: model.OutageQueued, Message: "m"},
		&SleepService{ID: "i1"},
		&SealVariables{
			Instances: []SealedEnv{{ID: "i1", ModifyIndex: 7, Env: []process.EnvVar{{Name: "TOKEN", Sealed: "k_AA"}},
				Overrides: []process.EnvVar{{Name: "TOKEN", Sealed: "k_AA"}}}},
			Runs:      []SealedEnv{{ID: "r1", ModifyIndex: 7}},
			Templates: []SealedEnv{{ID: "demo", ModifyIndex: 7}},
		},
		&RestoreSnapshot{Restore: "x", Parts: 2, SHA256: []byte{8}, KeepsPortsClosed: true},
		&RecordDenial{Target: "i1", Workspace: "w1", Action: "stop_instance", Request: "POST /instances/i1/stop"},
		&DeleteProject{ID: "p1", KeepsName: true},
		&DeleteWorkspace{ID: "w1", KeepsNames: true},
		&ChargeRuns{Runs: []model.RunLifetime{{Run: "r1", LivedMS: 2, FrozenMS: 1}}},
		&Report{model.Report{Node: "n1", Runs: []model.RunReport{{Run: "r1", At: model.BootTimestamp{BootID: "b", BoottimeMS: 1}}}}},
	}
}

func some[T any](v T) model.Optional[T] { return model.Optional[T]{Set: true, Value: &v} }

func sampleEntry(t testing.TB, cmd Command) []byte {
	t.Helper()
	entry, err := Encode(cmd, sampleCaller, sampleTime)
	if err != nil {
		t.Fatal(err)
	}
	return entry
}

// TestGoldenEntries requires that entries of earlier binaries decode to the same commands. A
// command with a new field keeps its old golden line. TestKeptShapes and TestKeptLogs guard the releases.
func TestGoldenEntries(t *testing.T) {
	const file = "testdata/golden/entries.txt"
	var now strings.Builder
	samples, known := sampleCommands(), map[Type]bool{}
	for _, cmd := range samples {
		known[typeOf(cmd)] = true
		fmt.Fprintf(&now, "%d %T %x\n", typeOf(cmd), cmd, sampleEntry(t, cmd))
	}
	for n := range 1 << 16 {
		if (newCommand(Type(n)) != nil) != known[Type(n)] {
			t.Errorf("command type %d has no sample", n)
		}
	}
	golden := goldenFile(t, file, []byte(now.String()))
	if got := strings.Count(string(golden), "\n"); got != len(samples) {
		t.Fatalf("%s has %d entries for %d samples", file, got, len(samples))
	}
	for i, line := range slices.Collect(strings.Lines(string(golden))) {
		fields := strings.Fields(line)
		entry, err := hex.DecodeString(fields[2])
		if err != nil {
			t.Fatal(err)
		}
		env, cmd, err := decodeEntry(entry)
		if err != nil {
			t.Errorf("%s: %v", fields[1], err)
			continue
		}
		if diff := cmp.Diff(samples[i], cmd); diff != "" {
			t.Errorf("%s reads otherwise than it was meant (-want +got):\n%s", fields[1], diff)
		}
		body := env.Body
		env.Body = nil
		want := Envelope{Type: typeOf(cmd), At: sampleTime.UnixMicro(), Caller: sampleCaller}
		if diff := cmp.Diff(want, env); diff != "" {
			t.Errorf("the envelope of %s (-want +got):\n%s", fields[1], diff)
		}
		if again := must(memdb.Marshal(cmd)); !bytes.Equal(again, body) {
			t.Errorf("%s is now written as %x, it was %x", fields[1], again, body)
		}
	}
}

func goldenFile(t *testing.T, file string, now []byte) []byte {
	t.Helper()
	if *rewrite {
		if err := os.WriteFile(file, now, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	golden, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return golden
}

// TestDamagedEntry requires an error for each flipped bit and each missing end.
func TestDamagedEntry(t *testing.T) {
	for _, cmd := range sampleCommands() {
		entry := sampleEntry(t, cmd)
		s := New()
		for i := range entry {
			for bit := range 8 {
				entry[i] ^= 1 << bit
				if _, err := s.Apply(1, entry); err == nil {
					t.Errorf("%T with bit %d of byte %d flipped was applied", cmd, bit, i)
				}
				entry[i] ^= 1 << bit
			}
			if _, err := s.Apply(1, entry[:i]); err == nil {
				t.Errorf("%T cut to %d bytes was applied", cmd, i)
			}
		}
		if s.View().Index() != 0 {
			t.Errorf("%T: a damaged entry moved the state to index %d", cmd, s.View().Index())
		}
	}
}

// TestUnreadableEntry requires an error with advice for entries that this binary can't apply.
func TestUnreadableEntry(t *testing.T) {
	type m = map[int]any
	envelope := func(typ int, body any) []byte {
		return encodeFrame(must(memdb.Marshal(m{1: typ, 2: 0, 6: "system", 8: cbor.RawMessage(must(memdb.Marshal(body)))})))
	}
	newer := sampleEntry(t, &RaiseVersion{To: 2})
	newer[0]++
	damaged := sampleEntry(t, &RaiseVersion{To: 2})
	damaged[len(damaged)-1] ^= 1
	for name, c := range map[string]struct {
		entry []byte
		want  string
	}{
		"unknown command": {envelope(999, m{}),
			"apply index 7: the log entry was written by a newer berthd (intact but in an unknown format: unknown command type 999)"},
		"newer frame":       {newer, "unknown frame version 2), but this berthd only supports up to"},
		"damaged":           {damaged, "log entry is corrupt"},
		"short":             {[]byte{1, 2}, "log entry is truncated (2 bytes)"},
		"unknown field":     {envelope(int(typeOf(&RaiseVersion{})), m{1: 2, 9: 1}), "intact but in an unknown format: *state.RaiseVersion: cbor: found unknown field"},
		"wrong kind":        {envelope(int(typeOf(&RaiseVersion{})), m{1: "two"}), "intact but in an unknown format: *state.RaiseVersion: cbor: cannot unmarshal"},
		"unknown envelope":  {encodeFrame(must(memdb.Marshal(m{1: 2, 99: 1}))), "intact but in an unknown format: envelope: cbor: found unknown field"},
		"duplicate key":     {encodeFrame([]byte{0xa2, 1, 2, 1, 2}), "intact but in an unknown format: envelope: cbor: found duplicate map key"},
		"duplicate in body": {encodeFrame([]byte{0xa4, 1, 2, 2, 0, 6, 0x60, 8, 0xa2, 1, 2, 1, 3}), "intact but in an unknown format: *state.RaiseVersion: cbor: found duplicate map key"},
		"more follows":      {encodeFrame(append(must(memdb.Marshal(m{1: 2})), 0)), "intact but in an unknown format: envelope: cbor: 1 bytes of extraneous data"},
		"not a map":         {encodeFrame([]byte{0x01}), "intact but in an unknown format: envelope"},
	} {
		s := New()
		if _, err := s.Apply(7, c.entry); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v, want %q", name, err, c.want)
		}
	}
}

// TestUnreadableIsNotWritten requires that Encode refuses an entry that no server could decode.
func TestUnreadableIsNotWritten(t *testing.T) {
	body := struct {
		Field int `cbor:"99,keyasint"`
	}{1}
	_, err := encodeEntry(typeOf(&StopInstance{}), body, sampleCaller, sampleTime)
	if model.CodeOf(err) != model.CodeInvalid || !strings.Contains(err.Error(), "unknown field") {
		t.Errorf("%v, want that it is refused", err)
	}
}

// TestLargeEntry requires that the rules decide about everything that fits into a request of 1
// MiB, not the codec.
func TestLargeEntry(t *testing.T) {
	w := newWorld(t)
	w.play("init")
	many := map[string]string{}
	for n := range 200_000 {
		many[fmt.Sprint(n)] = ""
	}
	spec := model.RunSpec{Image: "demo"}
	resources := model.Resources{CPUMilli: 1000, MemoryMiB: 1000}
	for field, cmd := range map[string]Command{
		"command": &PutTemplate{Template: model.Template{Name: "a", Spec: model.Spec{Image: "demo", Command: make([]string, 200_000)}, Kind: model.KindJob}},
		"template.variables": &CreateInstance{ID: "i", Workspace: "w0", Name: "a", Kind: model.KindJob, Spec: spec, Resources: resources,
			Template: model.TemplateRef{Variables: many}},
	} {
		if res := w.apply(cmd, Caller{Principal: "root", Role: model.RoleClusterAdmin}); res.Err == nil || res.Err.Fields[field] == "" {
			t.Errorf("%T: %v, want it to be about %s", cmd, res.Err, field)
		}
	}
}

// TestText requires that texts of containers keep all their bytes, also in a snapshot.
func TestText(t *testing.T) {
	w := newWorld(t)
	w.play("init\nreport n1 facts ready\ncreate i1 run=r1 on=n1")
	message := "\xff\xfe broken \x00"
	w.apply(&Report{model.Report{Node: "n1", Stamp: w.boots["n1"], Runs: []model.RunReport{{Run: "r1",
		Epoch: w.store.View().Run("r1").Epoch, Phase: model.PhaseFailed, Message: message}}}},
		Caller{Role: model.RoleNode, Principal: "n1"})
	if got := restored(t, w.store).View().Run("r1").Message; got != message {
		t.Errorf("message %q came back as %q", message, got)
	}
}

// TestChecksum requires a CRC-32C of everything after the frame header.
func TestChecksum(t *testing.T) {
	entry := sampleEntry(t, &StopInstance{ID: "i"})
	if got, want := binary.BigEndian.Uint32(entry[1:5]), crc32.Checksum(entry[5:], crc32.MakeTable(crc32.Castagnoli)); got != want {
		t.Errorf("checksum %08x, want %08x", got, want)
	}
}
