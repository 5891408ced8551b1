package model

import (
	"cmp"
	"encoding/json"
	"net/netip"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"unicode/utf8"

	"berth/gpu"
)

// Largest parts of a Report. Each report is an entry in the Raft log of all servers, and its
// content stays in the state, so no node may send as much as it likes.
const (
	MaxReportBytes   = 4800 << 10 // of a whole report as JSON: enough for all parts at their limits
	MaxReportChanges = 32         // runs, releases, health changes, volumes and deleted results, each
	MaxReportText    = 1024       // bytes of a message
	MaxNodeID        = 128        // bytes of an id
	MaxNodeDevices   = 1024       // GPUs and MIG slices
	MaxNodeLinks     = 2016       // between 64 GPUs
	MaxNodeImages    = 1000       // stored images
	MaxNodeOrphans   = 100        // quarantined containers: they have no run, and wait for an operator
	MaxNodeRuns      = 4096       // live runs in a heartbeat; a bridge of Linux connects 1023 containers
	maxLifetimes     = 256        // final run times in a report
	maxSerialText    = 30         // bytes of a serial number
	maxNodeCapacity  = 1 << 40    // of each resource: a sum over all nodes can't overflow
)

// reportLimits maps each value of the struct tag max, on the fields of a Report, to a limit. The limit applies to the
// bytes of a string, the length of a list, or the value of a number. Without the tag, a string has at most MaxNodeID
// bytes, a list has at most MaxReportChanges entries, and a number isn't checked. A number with a limit can't be
// negative.
var reportLimits = map[string]int{
	"message":    MaxReportText,
	"name":       MaxName,
	"slug":       MaxSlug,
	"text":       MaxText,
	"image":      MaxImageReference,
	"devices":    MaxNodeDevices,
	"links":      MaxNodeLinks,
	"gpus":       MaxGPUCount,
	"images":     MaxNodeImages,
	"orphans":    MaxNodeOrphans,
	"changes":    MaxReportChanges,
	"ports":      MaxPorts,
	"shares":     MaxShares,
	"workspaces": MaxShareWorkspaces,
	"capacity":   maxNodeCapacity,
	"ranks":      MaxGangSize,
	"notices":    gpu.MaxNotices,
	"serial":     maxSerialText,
	"part":       MaxReportText / 2,
	"percent":    100,
	"tolerated":  gpu.MaxTolerated,
	"lifetimes":  maxLifetimes,
}

// reportPart describes a field of a Report, at any depth, or the entries of a list.
type reportPart struct {
	index int // of the field in its struct
	name  string
	most  int
	parts []reportPart // the fields of a struct, or one part for the entries of a list
}

// wholeReport is made once, because reading the tags for each report is slow.
var wholeReport = sync.OnceValue(func() reportPart { return describeReportPart(reflect.TypeFor[Report](), "", "") })

func describeReportPart(t reflect.Type, name string, tag reflect.StructTag) reportPart {
	p := reportPart{name: name, most: reportLimits[tag.Get("max")]}
	switch t.Kind() {
	case reflect.Pointer:
		return describeReportPart(t.Elem(), name, tag)
	case reflect.Struct:
		for f := range t.Fields() {
			path := name
			if key, _, _ := strings.Cut(f.Tag.Get("json"), ","); key != "" && key != "-" {
				path = strings.TrimPrefix(name+"."+key, ".")
			} else if !f.Anonymous {
				continue
			}
			field := describeReportPart(f.Type, path, f.Tag)
			field.index = f.Index[0]
			p.parts = append(p.parts, field)
		}
	case reflect.Slice:
		// In a list of ints, the tag limits each number too. In other lists, it limits only the length.
		if t.Elem().Kind() != reflect.Int {
			tag = ""
		}
		p.parts = []reportPart{describeReportPart(t.Elem(), name, tag)}
	}
	return p
}

// eachPart calls visit for each text, list and number with a limit. For a list without the tag max, most is 0.
func (r *Report) eachPart(visit func(field string, v reflect.Value, most int)) {
	whole := wholeReport()
	whole.walk(reflect.ValueOf(r), visit)
}

func (p *reportPart) walk(v reflect.Value, visit func(field string, v reflect.Value, most int)) {
	switch v.Kind() {
	case reflect.Pointer:
		p.walk(v.Elem(), visit) // nil has no parts
	case reflect.Struct:
		for i := range p.parts {
			p.parts[i].walk(v.Field(p.parts[i].index), visit)
		}
	case reflect.Slice:
		visit(p.name, v, p.most)
		for i := range v.Len() {
			p.parts[0].walk(v.Index(i), visit)
		}
	case reflect.String:
		visit(p.name, v, cmp.Or(p.most, MaxNodeID))
	case reflect.Int, reflect.Int64:
		if p.most > 0 {
			visit(p.name, v, p.most)
		}
	}
}

// plainID matches the ids that need no quotes in a shell, also after cutText. Messages put the ids of GPUs and containers
// into commands that administrators paste.
var plainID = regexp.MustCompile(`^([\pL\w][\pL\w.:/…-]*)?$`)

// Validate checks the length of all texts and lists, and the range of all numbers that are
// added up. The agent makes its reports fit: see WithinLimits.
func (r *Report) Validate() (err error) {
	access := 0
	for i := range r.Runs {
		access += len(r.Runs[i].Access)
	}

	err = validateCount("runs.access_information", access, MaxPorts)
	if r.Facts != nil {
		err = cmp.Or(err, validateGangAddress(r.Facts.GangAddress))
	}

	for i := range r.Health {
		if h := r.Health[i].Health; h != gpu.Healthy && h != gpu.Unhealthy {
			err = cmp.Or(err, error(InvalidField("health", "must be %s or %s (got %.40q)", gpu.Healthy, gpu.Unhealthy, h)))
		}
		if s := r.Health[i].Severity; s != "" && s != gpu.Worn && s != gpu.SingleGPUOnly && !s.IsBroken() {
			err = cmp.Or(err, error(InvalidField("severity", "unknown value %.40q", s)))
		}
		if repair := r.Health[i].Repair; repair != "" && repair != gpu.RepairReset && repair != gpu.RepairReboot {
			err = cmp.Or(err, error(InvalidField("repair", "unknown value %.40q", repair)))
		}
	}

	r.eachPart(func(field string, v reflect.Value, most int) {
		switch {
		case err != nil:
		case v.Kind() == reflect.Slice:
			err = validateCount(field, v.Len(), cmp.Or(most, MaxReportChanges))
		case v.Kind() == reflect.String && v.Len() > most:
			err = InvalidField(field, "too long (%d bytes, max %d)", v.Len(), most)
		case (field == "inventory.devices.uuid" || field == "orphans.container" || field == "volumes.id") && !plainID.MatchString(v.String()):
			err = InvalidField(field, "ID %q contains invalid characters", v.String())
		case v.CanInt():
			err = ValidateRange(field, v.Int(), 0, int64(most))
		}
	})
	return err
}

// validateGangAddress checks the address to which other nodes send the packets of gangs. Only the standard form is
// valid, so that equal addresses are equal texts.
func validateGangAddress(text string) error {
	a, err := netip.ParseAddr(text)
	if text == "" || err == nil && a.Unmap().WithZone("").String() == text && !a.IsUnspecified() && !a.IsMulticast() {
		return nil
	}
	return InvalidField("facts.gang_address", "must be a node IP address in canonical form, e.g. 10.0.0.5 (got %.60q)", text)
}

// WithinLimits changes what Validate would refuse. WithinLimits shortens long texts, and the complete lists of GPUs,
// links, images and quarantined containers; moves numbers into their range; and leaves out GPUs with an invalid
// id. Lists of changes stay as they are, because no change
// may be lost: the package agent/reports divides them among several reports.
func (r Report) WithinLimits() Report {
	if r.Validate() == nil {
		return r
	}

	var short Report // a deep copy: the agent still uses the lists
	if text, err := json.Marshal(r); err != nil || json.Unmarshal(text, &short) != nil {
		return r // never happens: every field can be written as JSON
	}

	short.eachPart(func(_ string, v reflect.Value, most int) {
		switch {
		case v.Kind() == reflect.Slice && most > 0 && v.Len() > most:
			v.Set(v.Slice3(0, most, most))
		case v.Kind() == reflect.String:
			v.SetString(cutText(v.String(), most))
		case v.CanInt():
			v.SetInt(min(max(v.Int(), 0), int64(most)))
		}
	})

	if short.Devices != nil {
		short.Devices.Devices = slices.DeleteFunc(short.Devices.Devices, func(d gpu.Info) bool { return !plainID.MatchString(d.UUID) })
	}
	return short
}

// cutText returns a text of at most the given number of bytes. A text that was cut ends with an ellipsis.
func cutText(text string, most int) string {
	const ellipsis = "…"
	if len(text) <= most {
		return text
	}
	end := most - len(ellipsis)
	for !utf8.RuneStart(text[end]) {
		end--
	}
	return text[:end] + ellipsis
}

// DivideReport returns the changes that fit into one report, and the rest. Releases, volumes and expired results wait
// until all changes of runs fit, because the cluster ignores the release of a device whose run hasn't ended.
func DivideReport(all Report) (next, rest Report, complete bool) {
	next = all
	next.ProgramErrors, rest.ProgramErrors = cutChanges(all.ProgramErrors) // like Health, program errors don't wait for the runs
	next.Health, rest.Health = cutChanges(all.Health)
	n := countFittingRuns(all.Runs)
	next.Runs, rest.Runs = all.Runs[:n:n], all.Runs[n:]
	if len(rest.Runs) > 0 {
		rest.Released = all.Released
		rest.Volumes = all.Volumes
		rest.Expired = all.Expired
		next.Released = nil
		next.Volumes = nil
		next.Expired = nil
		return next, rest, false
	}

	next.Released, rest.Released = cutChanges(all.Released)
	next.Volumes, rest.Volumes = cutChanges(all.Volumes)
	next.Expired, rest.Expired = cutChanges(all.Expired)
	return next, rest, len(rest.Released)+len(rest.Health)+len(rest.Volumes)+len(rest.Expired)+len(rest.ProgramErrors) == 0
}

// countFittingRuns returns how many of the runs fit into one report.
func countFittingRuns(runs []RunReport) int {
	access := 0
	for i := range runs {
		access += len(runs[i].Access)
		if i == MaxReportChanges || i > 0 && access > MaxPorts {
			return i
		}
	}
	return len(runs)
}

func cutChanges[T any](all []T) (next, rest []T) {
	n := min(len(all), MaxReportChanges)
	return all[:n:n], all[n:]
}
