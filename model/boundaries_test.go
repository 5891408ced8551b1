package model

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"berth/gpu"
	"berth/model/process"
	"berth/runtime/oci"
)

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
		"share":     {0, 1000, func(n int64) error { return resources(func(r *Resources) { r.GPUShare = int(n) }) }},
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
		"amount":    {0, MaxMoney, func(n int64) error { return errorOf(ParseUSD("usd", FormatUSD(n))) }},
		"lease":     {0, 30 * 24 * 3600, func(n int64) error { return errorOf((&StartExternalRunRequest{LeaseSeconds: n}).Lease()) }},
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
		for n, isValid := range want {
			if err := c.validate(n); (err == nil) != isValid {
				t.Errorf("%s: %d gives %v", name, n, err)
			}
		}
	}
}

func errorOf[T any](_ T, err error) error { return err }

func TestCost(t *testing.T) {
	for _, c := range []struct{ rate, ms, want int64 }{
		{0, 5, 0}, {5, 0, 0}, {-1, 5, 0}, {5, -1, 0}, {1, msPerHour - 1, 0}, {1, msPerHour, 1}, {MaxRate, math.MaxInt64, math.MaxInt64},
		{msPerHour << 32, 1 << 32, math.MaxInt64}, // the quotient is the first that needs more than 64 bits
	} {
		if got := Cost(c.rate, c.ms); got != c.want {
			t.Errorf("Cost(%d, %d) = %d, want %d", c.rate, c.ms, got, c.want)
		}
	}
	for _, c := range []struct{ rate, amount, want int64 }{
		{0, -1, math.MaxInt64}, {1, -1, 0}, {1, 0, msPerHour - 1}, {msPerHour, 7, 7}, {1, MaxMoney, math.MaxInt64},
	} {
		if got := MaxAffordableMS(c.rate, c.amount); got != c.want {
			t.Errorf("MaxAffordableMS(%d, %d) = %d, want %d", c.rate, c.amount, got, c.want)
		}
	}
	for ms, want := range map[int64]Day{-msPerDay: -1, -1: -1, 0: 0, msPerDay - 1: 0, msPerDay: 1} {
		if got := DayOfMS(ms); got != want {
			t.Errorf("DayOfMS(%d) = %d, want %d", ms, got, want)
		}
	}
}

func TestAmountsAsText(t *testing.T) {
	for micro, want := range map[int64]string{0: "0.00 USD", 1: "0.000001 USD", -12_500_000: "-12.50 USD", 1_234_000: "1.234 USD"} {
		if got := FormatUSD(micro); got != want {
			t.Errorf("FormatUSD(%d) = %q, want %q", micro, got, want)
		}
	}
	for text, want := range map[string]int64{"2": 2_000_000, "2.5USD": 2_500_000, "2.5 USD": 2_500_000, "2 EUR": 0, "2USD USD": 0, "2.": 0, ".5": 0, "2.x": 0, "+2": 0} {
		if got, err := ParseUSD("usd", text); got != want || (err != nil) != (want == 0) {
			t.Errorf("ParseUSD(%q) = %d, %v; want %d", text, got, err, want)
		}
	}
}

func TestNetworksOfAKey(t *testing.T) {
	key := &Bounds{AllowedIPs: []string{"10.0.0.0/16"}}
	for networks, want := range map[string]bool{
		"10.0.0.0/16": true, "10.0.0.0/15": false, "10.0.3.4": true, "10.1.0.0/24": false, "10.0.3.4 10.1.0.0": false, "text": false, "": false,
	} {
		if got := key.Covers(strings.Fields(networks)); got != want {
			t.Errorf("the key covers %q: %v, want %v", networks, got, want)
		}
	}
}

func TestParseKey(t *testing.T) {
	for text, want := range map[string]bool{"berth_a_b": true, "berth__b": false, "berth_a_": false, "berth_a": false, "a_b": false} {
		if _, _, ok := ParseKey(text); ok != want {
			t.Errorf("%q is a key: %v, want %v", text, ok, want)
		}
	}
}

func TestImageCanBeCopied(t *testing.T) {
	owner := oci.Scope{Workspace: "w1", Owner: "anna"}
	const name = "docker.io/library/demo:1"
	for what, c := range map[string]struct {
		image     NodeImage
		reference string
		want      bool
	}{
		"same repository":  {NodeImage{Reference: name, Digest: "d", Pulled: true}, "demo:2", true},
		"other repository": {NodeImage{Reference: name, Digest: "d", Pulled: true}, "evil.example/demo:1", false},
		"invalid name":     {NodeImage{Reference: name, Digest: "d", Pulled: true}, "", false},
		"other digest":     {NodeImage{Reference: name, Digest: "e"}, name, false},
		"of the cluster":   {NodeImage{Reference: name, Digest: "d"}, "other", true},
		"of the owner":     {NodeImage{Reference: owner.StoredName(name), Digest: "d"}, name, true},
		"of another user":  {NodeImage{Reference: oci.Scope{Workspace: "w1", Owner: "bob"}.StoredName(name), Digest: "d"}, name, false},
	} {
		if got := c.image.CanBeCopied(owner, c.reference, "d"); got != c.want {
			t.Errorf("%s: %v, want %v", what, got, c.want)
		}
	}
}

func TestRestartsAndPreemption(t *testing.T) {
	limited := RestartPolicy{Mode: RestartOnFailure, MaxRestarts: 2}
	active := Run{Preemptible: true, Priority: 1, Phase: PhaseRunning, Desired: RunDesiredRunning}
	with := func(change func(*Run)) *Run {
		run := active
		change(&run)
		return &run
	}
	for what, c := range map[string]struct{ got, want bool }{
		"last restart":     {limited.AllowsRestart(KindJob, 1), true},
		"restarts used up": {limited.AllowsRestart(KindJob, 2), false},
		"no limit":         {RestartPolicy{Mode: RestartAlways}.AllowsRestart(KindJob, 9), true},
		"no restarts":      {RestartPolicy{}.AllowsRestart(KindJob, 0), false},
		"longest delay":    {RestartDelay(6) == 160*time.Second && RestartDelay(7) == MaxRestartDelay, true},
		"higher priority":  {active.IsPreemptibleBy("w", 2), true},
		"same priority":    {active.IsPreemptibleBy("w", 1), false},
		"not preemptible":  {with(func(r *Run) { r.Preemptible = false }).IsPreemptibleBy("w", 2), false},
		"pending":          {with(func(r *Run) { r.Phase = PhasePending }).IsPreemptibleBy("w", 2), false},
		"stopping":         {with(func(r *Run) { r.Desired = RunDesiredStopped }).IsPreemptibleBy("w", 2), false},
		"same limit":       {IsAbove(new(int64(1)), new(int64(1))), false},
		"higher limit":     {IsAbove(new(int64(2)), new(int64(1))), true},
	} {
		if c.got != c.want {
			t.Errorf("%s: %v, want %v", what, c.got, c.want)
		}
	}
}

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
		"other form of host":  {(&Registry{Host: "index.docker.io", Username: "me"}).Validate(), "host"},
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
		"text of the limit":     {cutText("abcd", 4) == "abcd", true},
		"later audit record":    {new(AuditVerifier).Verify(&AuditRecord{Number: 2}) == nil, true},
		"container without run": {new(Instance).CheckContainer(nil) == nil, false},
	} {
		if c.got != c.want {
			t.Errorf("%s: %v, want %v", what, c.got, c.want)
		}
	}
}
