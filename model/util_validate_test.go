package model

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"berth/gpu"
	"berth/internal/words"
	"berth/model/process"
)

// check expects an error about the given field, or nil if field is empty.
func check(t *testing.T, what string, err error, field string) {
	t.Helper()
	switch {
	case field == "" && err != nil:
		t.Errorf("%s: %v", what, err)
	case field != "" && (CodeOf(err) != CodeInvalid || err.(*Error).Fields[field] == ""):
		t.Errorf("%s: %v, want it to be about %s", what, err, field)
	}
}

func TestValidateWorkspace(t *testing.T) {
	for what, c := range map[string]struct {
		change func(*Workspace)
		field  string
	}{
		"good":             {func(*Workspace) {}, ""},
		"slug":             {func(w *Workspace) { w.Slug = "Team" }, "slug"},
		"long slug":        {func(w *Workspace) { w.Slug = strings.Repeat("a", MaxSlug+1) }, "slug"},
		"plan":             {func(w *Workspace) { w.Plan = "gold" }, "plan"},
		"empty name":       {func(w *Workspace) { w.Name = new(string) }, "name"},
		"no name":          {func(w *Workspace) { w.Name = nil }, ""},
		"line in name":     {func(w *Workspace) { *w.Name = "Team\nA" }, "name"},
		"zero in text":     {func(w *Workspace) { w.Description = new("a\x00") }, "description"},
		"description":      {func(w *Workspace) { w.Description = new(strings.Repeat("a", MaxText+1)) }, "description"},
		"settings":         {func(w *Workspace) { w.Settings = json.RawMessage(`{"a":[1]}`) }, ""},
		"settings list":    {func(w *Workspace) { w.Settings = json.RawMessage(`[1]`) }, "settings"},
		"settings null":    {func(w *Workspace) { w.Settings = json.RawMessage(`null`) }, "settings"},
		"settings torn":    {func(w *Workspace) { w.Settings = json.RawMessage(`{"a":`) }, "settings"},
		"settings large":   {func(w *Workspace) { w.Settings = json.RawMessage(`{"a":"` + strings.Repeat("a", MaxSettings) + `"}`) }, "settings"},
		"retention unit":   {func(w *Workspace) { w.Retention.Unit = "weeks" }, "data_retention.unit"},
		"retention none":   {func(w *Workspace) { w.Retention.Value = 0 }, "data_retention.value"},
		"retention days":   {func(w *Workspace) { w.Retention.Value = 3651 }, "data_retention.value"},
		"retention hours":  {func(w *Workspace) { w.Retention = Retention{"hours", 87600} }, ""},
		"retention hours+": {func(w *Workspace) { w.Retention = Retention{"hours", 87601} }, "data_retention.value"},
	} {
		name := "Team"
		w := &Workspace{Slug: "team", Name: &name, Plan: PlanPro, Retention: Retention{"days", 7}}
		c.change(w)
		check(t, what, w.Validate(), c.field)
	}
}

func many(n int) map[string]string {
	values := map[string]string{}
	for i := range n {
		values[strconv.Itoa(i)] = ""
	}
	return values
}

func TestStoragePolicy(t *testing.T) {
	for policy, good := range map[string]bool{
		"": true, "retain": true, "delete": true, "retain:1": true, "retain:3650": true,
		"nonsense": false, "Retain": false, "retain:": false, "retain:0": false, "retain:3651": false, "retain:-1": false,
		"retain:+1": false, "retain:01": false, "retain:1d": false, "delete:1": false, "3": false, "retain:99999999999999999999": false,
	} {
		field := ""
		if !good {
			field = "storage_policy"
		}
		i := &Instance{Name: "dev", Kind: KindJob, Spec: RunSpec{Image: "demo"},
			Resources: Resources{CPUMilli: 10, MemoryMiB: 16}, Policies: Policies{StoragePolicy: policy}}
		check(t, "an instance with "+policy, i.Validate(), field)
		n := notebook()
		n.StoragePolicy = policy
		check(t, "a template with "+policy, n.Validate(), field)
	}
}

func TestRetentionDuration(t *testing.T) {
	for r, want := range map[Retention]time.Duration{{"hours", 5}: 5 * time.Hour, {"days", 2}: 48 * time.Hour} {
		if got := r.Duration(); got != want {
			t.Errorf("%+v lasts %s, want %s", r, got, want)
		}
	}
}

func TestValidateInstance(t *testing.T) {
	for what, c := range map[string]struct {
		change func(*Instance)
		field  string
	}{
		"good":          {func(*Instance) {}, ""},
		"name":          {func(i *Instance) { i.Name = "a_b" }, "name"},
		"long name":     {func(i *Instance) { i.Name = strings.Repeat("a", MaxInstanceName+1) }, "name"},
		"description":   {func(i *Instance) { i.Description = strings.Repeat("a", MaxText+1) }, "description"},
		"zero in text":  {func(i *Instance) { i.Description = "a\x00" }, "description"},
		"two lines":     {func(i *Instance) { i.Description = "a\n日本" }, ""},
		"template text": {func(i *Instance) { i.Template.Description = "a\x00" }, "template.description"},
		"variables":     {func(i *Instance) { i.Template.Variables = many(MaxVariables + 1) }, "template.variables"},
		"command":       {func(i *Instance) { i.Spec.Command = []string{"a\x00"} }, "command"},
		"port":          {func(i *Instance) { i.Spec.Ports = []Port{{Name: "web", Number: "0"}} }, "ports.web"},
		"zero in type":  {func(i *Instance) { i.Resources.GPUType = "a100\x00" }, "resources.gpu_type"},
		"vendor":        {func(i *Instance) { i.Resources.GPUVendor = strings.Repeat("a", MaxName+1) }, "resources.gpu_vendor"},
		"kind":          {func(i *Instance) { i.Kind = KindExternal }, "kind"},
		"image":         {func(i *Instance) { i.Spec.Image = "" }, "template.image"},
		"gpus":          {func(i *Instance) { i.Resources.GPUCount = -1 }, "resources.gpu_count"},
		"many gpus":     {func(i *Instance) { i.Resources.GPUCount = MaxGPUCount + 1 }, "resources.gpu_count"},
		"share":         {func(i *Instance) { i.Resources.GPUCount, i.Resources.GPUFraction = 1, 500 }, ""},
		"whole share":   {func(i *Instance) { i.Resources.GPUCount, i.Resources.GPUFraction = 2, 1000 }, ""},
		"large share":   {func(i *Instance) { i.Resources.GPUCount, i.Resources.GPUFraction = 1, 1001 }, "resources.gpu_fraction"},
		"less share":    {func(i *Instance) { i.Resources.GPUCount, i.Resources.GPUFraction = 1, -1 }, "resources.gpu_fraction"},
		"two shares":    {func(i *Instance) { i.Resources.GPUCount, i.Resources.GPUFraction = 2, 500 }, "resources.gpu_fraction"},
		"share of none": {func(i *Instance) { i.Resources.GPUFraction = 500 }, "resources.gpu_fraction"},
		"gpu memory":    {func(i *Instance) { i.Resources.GPUMemoryMiB = -1 }, "resources.gpu_memory_mib"},
		"cpu":           {func(i *Instance) { i.Resources.CPUMilli = 9 }, "resources.cpu_milli"},
		"much cpu":      {func(i *Instance) { i.Resources.CPUMilli = MaxCPUMilli + 1 }, "resources.cpu_milli"},
		"memory":        {func(i *Instance) { i.Resources.MemoryMiB = 15 }, "resources.memory_mib"},
		"much memory":   {func(i *Instance) { i.Resources.MemoryMiB = MaxMemoryMiB + 1 }, "resources.memory_mib"},
		"storage":       {func(i *Instance) { i.Resources.StorageMiB = -1 }, "resources.storage_mib"},
		"much storage":  {func(i *Instance) { i.Resources.StorageMiB = MaxStorageMiB + 1 }, "resources.storage_mib"},
		"shm":           {func(i *Instance) { i.Spec.ShmMiB = MaxMemoryMiB }, ""},
		"much shm":      {func(i *Instance) { i.Spec.ShmMiB = MaxMemoryMiB + 1 }, "shm_mib"},
		"less shm":      {func(i *Instance) { i.Spec.ShmMiB = -1 }, "shm_mib"},
		"most pids":     {func(i *Instance) { i.Spec.PidsLimit = MaxPidsLimit }, ""},
		"too many pids": {func(i *Instance) { i.Spec.PidsLimit = MaxPidsLimit + 1 }, "pids_limit"},
		"least pids":    {func(i *Instance) { i.Spec.PidsLimit = 64 }, ""},
		"too few pids":  {func(i *Instance) { i.Spec.PidsLimit = 64 - 1 }, "pids_limit"},
	} {
		i := &Instance{Name: "dev", Kind: KindJob, Spec: RunSpec{Image: "demo"}, Resources: Resources{CPUMilli: 10, MemoryMiB: 16}}
		c.change(i)
		check(t, what, i.Validate(), c.field)
	}
}

// TestResources checks the order of defaults: request, template, cluster. An explicit zero in
// the request is kept.
func TestResources(t *testing.T) {
	template := Resources{GPUCount: 2, GPUType: "a100", GPUVendor: "NVIDIA", GPUMemoryMiB: 40000, GPUFraction: 1000, CPUMilli: 4000, MemoryMiB: 8192, StorageMiB: 100}
	if diff := cmp.Diff(template, (&ResourceRequest{}).WithDefaults(template)); diff != "" {
		t.Error(diff)
	}
	cluster := Resources{StorageMiB: DefaultStorageMiB} // cores and memory stay open until the placement
	if diff := cmp.Diff(cluster, (&ResourceRequest{}).WithDefaults(Resources{})); diff != "" {
		t.Error(diff)
	}
	zero, fraction, kind, size := 0, 300, "", int64(0)
	asked := ResourceRequest{GPUCount: &zero, GPUVendor: &kind, GPUType: &kind,
		GPUMemoryMiB: &size, GPUFraction: &fraction, CPUMilli: &size, MemoryMiB: &size, StorageMiB: &size}
	got := asked.WithDefaults(template)
	if diff := cmp.Diff(Resources{GPUFraction: 300}, got); diff != "" {
		t.Error(diff)
	}
	for fraction, want := range map[int]int{0: 1000, 1000: 1000, 1: 1, 999: 999} {
		if r := (Resources{GPUFraction: fraction}); r.MilliPerGPU() != want || r.IsShared() != (want < 1000) {
			t.Errorf("a share of %d is %d milli, shared %v", fraction, r.MilliPerGPU(), r.IsShared())
		}
	}
}

func TestJSONDepth(t *testing.T) {
	nested := func(levels int) string { return strings.Repeat(`{"a":`, levels) + "1" + strings.Repeat("}", levels) }
	lists := func(levels int) string {
		return `{"a":` + strings.Repeat("[", levels-1) + strings.Repeat("]", levels-1) + "}"
	}
	for settings, valid := range map[string]bool{
		nested(MaxJSONDepth): true, nested(MaxJSONDepth + 1): false, lists(MaxJSONDepth): true, lists(MaxJSONDepth + 1): false,
		`{"a":"` + strings.Repeat("[", 100) + `"}`:              true, // a text
		`{"a":"\"` + strings.Repeat("[", 100) + `"}`:            true,
		`{"a":"\\",` + lists(MaxJSONDepth + 1)[1:]:              false,
		`{"a":[` + strings.Repeat("[],", 100) + `[]],"b":[{}]}`: true,
	} {
		if err := validateSettings(json.RawMessage(settings)); (err == nil) != valid {
			t.Errorf("%.60s…: %v, want valid %v", settings, err, valid)
		}
	}
}

func letters(n int64) string { return strings.Repeat("a", int(n)) }

// noLeast is the lower limit of a length that may be 0.
const noLeast = math.MinInt64

// Each limit accepts the minimum and the maximum, and refuses minimum - 1 and maximum + 1.
func TestLimitsOfValidation(t *testing.T) {
	resources := func(change func(*Resources)) error {
		r := Resources{GPUCount: 1, CPUMilli: 100, MemoryMiB: 100}
		change(&r)
		return r.Validate()
	}
	upload := strings.Repeat("0", 24) + "-" + strings.Repeat("0", 64)
	for name, c := range map[string]struct {
		least, most int64
		validate    func(n int64) error
	}{
		"range":     {-3, 7, func(n int64) error { return ValidateRange("n", n, -3, 7) }},
		"share":     {0, 1000, func(n int64) error { return resources(func(r *Resources) { r.GPUFraction = int(n) }) }},
		"cores":     {10, MaxCPUMilli, func(n int64) error { return resources(func(r *Resources) { r.CPUMilli = n }) }},
		"price":     {0, MaxRate, func(n int64) error { return (&Price{Resource: "cpu", Amount: n}).Validate() }},
		"GPU type":  {1, MaxSlug, func(n int64) error { return (&Price{Resource: "gpu", GPUType: letters(n)}).Validate() }},
		"model":     {1, MaxName, func(n int64) error { return ValidateModelName(letters(n)) }},
		"node":      {1, MaxName, func(n int64) error { return ValidateNodeName("name", letters(n)) }},
		"variable":  {1, MaxName, func(n int64) error { return ValidateEnvName("env", letters(n)) }},
		"port":      {1, 65535, func(n int64) error { return validatePort("port", fmt.Sprint(n)) }},
		"probe":     {0, MaxProbeTimeout, func(n int64) error { return (&Probe{Timeout: int(n)}).validate() }},
		"upload":    {0, MaxUploadBytes, func(n int64) error { return (&Upload{ID: upload, Size: n}).Validate() }},
		"retention": {1, 336, func(n int64) error { return Retention{Unit: "hours", Value: int(n)}.Validate(14) }},
		"days":      {1, MaxRetentionDays, func(n int64) error { return validateStoragePolicy(fmt.Sprint("retain:", n)) }},
		"processes": {64, MaxPidsLimit, func(n int64) error { return checkOptions(&RunSpec{PidsLimit: n}) }},
		"settings":  {noLeast, MaxSettings, func(n int64) error { return validateSettings([]byte(`{"":"` + letters(n-7) + `"}`)) }},
		"domain":    {noLeast, 253, func(n int64) error { return ValidateDomain("domain", strings.Repeat("a.", 120)+letters(n-240)) }},
		"decimals":  {1, 6, func(n int64) error { return errorOf(ParseUSD("usd", "1."+strings.Repeat("1", int(n)))) }},
		"amount":    {0, MaxMoney, func(n int64) error { return errorOf(ParseUSD("usd", words.FlagMoney(n))) }},
		"named team": {1, MaxName, func(n int64) error {
			return (&Workspace{Slug: "a", Plan: PlanPro, Name: new(letters(n)), Retention: Retention{"days", 1}}).Validate()
		}},
		"spec": {noLeast, MaxSpecSize, func(n int64) error {
			command := slices.Repeat([]string{letters(MaxArgumentSize)}, 7)
			return (&RunSpec{Command: command, Env: []process.EnvVar{{Name: "AB", Value: letters(n - 7*MaxArgumentSize - 2)}}}).Validate()
		}},
		"uses of variables": {noLeast, MaxVariableUses, func(n int64) error {
			return (&Template{Variables: []Variable{{Name: "a"}}, Spec: Spec{Command: []string{strings.Repeat("${a}", int(n))}}}).validatePlaceholders()
		}},
	} {
		want := map[int64]bool{c.most: true, c.most + 1: false}
		if c.least != noLeast {
			want[c.least], want[c.least-1] = true, false
		}
		for n, valid := range want {
			if err := c.validate(n); (err == nil) != valid {
				t.Errorf("%s: %d gives %v", name, n, err)
			}
		}
	}
}

func errorOf[T any](_ T, err error) error { return err }

// In each case, one condition decides whether a value is valid.
func TestSingleConditions(t *testing.T) {
	value := func(kind VariableType, text string) error { return (&Variable{Type: kind}).validateValue(text) }
	health := func(h gpu.Health, s gpu.Severity) error {
		return (&Report{Health: []DeviceHealth{{Health: h, Severity: s}}}).Validate()
	}
	template := func(s Spec) error {
		s.Image = "demo"
		return (&Template{Name: "a", Kind: KindJob, Spec: s}).Validate()
	}
	for what, c := range map[string]struct {
		err   error
		field string
	}{
		"hyphen first":        {ValidateLabel("name", "-a", 9), "name"},
		"domain without dot":  {ValidateDomain("domain", "lab"), "domain"},
		"domain with a dot":   {ValidateDomain("domain", "gpu.lab"), ""},
		"false":               {value(VarBool, "false"), ""},
		"no truth value":      {value(VarBool, "no"), "template.variables."},
		"hardware key":        {value(VarPublicKey, "sk-x"), ""},
		"ECDSA key":           {value(VarPublicKey, "ecdsa-x"), ""},
		"generated text":      {(&Variable{Name: "a", Type: VarString, Generate: true}).validate(), "variables.a"},
		"unhealthy":           {health(gpu.Unhealthy, gpu.Worn), ""},
		"unknown health":      {health("sick", ""), "health"},
		"unknown severity":    {health(gpu.Healthy, "bad"), "severity"},
		"relative volume":     {template(Spec{VolumePath: "home"}), "volume_path"},
		"option of a request": {template(Spec{WorkDir: "a"}), "work_dir"},
		"probe without ports": {template(Spec{Probe: &Probe{}}), "probe.port"},
		"option of a run":     {(&Spec{FreshRoot: true}).validateRequest(), "fresh_root"},
		"idle but no stop":    {(&RunSpec{IdleTimeout: 300}).Validate(), "idle_timeout_seconds"},
		"target with dots":    {ShareMount{Name: "a", Target: "/a/../etc"}.Validate(), "shares"},
		"line in a GPU type":  {(&Price{Resource: "gpu", GPUType: "a\nb"}).Validate(), "gpu_type"},
		"no storage policy":   {(&Volume{}).Validate(), "storage_policy"},
		"path as upload":      {(&Upload{ID: strings.Repeat("/", 24) + "-" + strings.Repeat("0", 64)}).Validate(), "upload.id"},
		"other form of node":  {(&Registry{Host: "index.docker.io", Username: "me"}).Validate(), "host"},
	} {
		check(t, what, c.err, c.field)
	}
	image := func(digest string) *RunSpec { return &RunSpec{Image: "demo", ImageDigest: digest} }
	keys := (&Template{Variables: []Variable{{Type: VarPublicKey, Required: true}, {Type: VarSecret, Required: true}}}).WithStoredKeys()
	for what, c := range map[string]struct{ got, want bool }{
		"same digest":           {image("a").CanShareImage(image("a")), true},
		"other digest":          {image("a").CanShareImage(image("b")), false},
		"no digest":             {image("").CanShareImage(image("")), false},
		"both observe":          {FaultObserve.AcceptsFaults(FaultObserve), true},
		"the run evicts":        {FaultObserve.AcceptsFaults(FaultEvict), false},
		"key is required":       {keys.Variables[0].Required, false},
		"secret is required":    {keys.Variables[1].Required, true},
		"text of the limit":     {truncateText("abcd", 4) == "abcd", true},
		"later audit record":    {new(AuditVerifier).Verify(&AuditRecord{Number: 2}) == nil, true},
		"container without run": {new(Instance).CheckContainer(nil) == nil, false},
	} {
		if c.got != c.want {
			t.Errorf("%s: %v, want %v", what, c.got, c.want)
		}
	}
}
