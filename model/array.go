package model

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"berth/internal/words"
	"berth/model/process"
	"berth/runtime/jobmetrics"
)

// An array is a job that stands for many similar jobs, its members. The array is an Instance with the field JobArray,
// and never has a run. A member is an Instance with the field Array, and is stored only while the member is in the queue
// or on a node. Before and after that time, the member is one byte in Array.States.

// Limits of arrays.
const (
	MaxArraySize   = 10_000
	MaxArrayIndex  = 4_000_000
	MaxSweepNames  = 16
	MaxSweepValue  = 256
	maxSweepSize   = 64 << 10 // of all values together
	maxMemberName  = 63       // the name is the host name of the container
	indexParameter = "index"
)

// ArraySpec says which members an array has. With a sweep, there is a member for each combination of the values and the
// indexes, and the members are numbered from 0. Without a sweep, the number of a member is its index.
type ArraySpec struct {
	Indexes string           `json:"indexes,omitempty" cbor:"1,keyasint,omitempty" doc:"as in Slurm: numbers and ranges such as 0-99, 1,3,7 or 0-20:5; %10 at the end lets at most 10 members run at a time"`
	Sweep   []SweepParameter `json:"sweep,omitempty" cbor:"2,keyasint,omitempty" doc:"a member for each combination of the values; absent in answers for all but the owner and the admins of the workspace"`
}

// SweepParameter has the values that replace {Name} in the command and the environment of members.
type SweepParameter struct {
	Name   string   `json:"name" cbor:"1,keyasint"`
	Values []string `json:"values" cbor:"2,keyasint"`
}

// MemberState is the state of a member in Array.States.
type MemberState = byte

// The states of members. The values are stored.
const (
	MemberWaiting   MemberState = 'w' // has no row yet
	MemberStored    MemberState = 'q' // has a row, and a run that hasn't ended
	MemberSucceeded MemberState = 's'
	MemberFailed    MemberState = 'f'
	MemberCancelled MemberState = 'c'
)

// Array has the members of an array and their progress.
type Array struct {
	ArraySpec `cbor:"1,keyasint"`
	States    []MemberState `json:"-" cbor:"2,keyasint"` // by position
	User      string        `json:"-" cbor:"3,keyasint"` // the user who has started the array last; pays for new members
	Counts    MemberCounts  `json:"counts" cbor:"4,keyasint"`
	ExitCode  int           `json:"exit_code,omitempty" cbor:"5,keyasint,omitempty" doc:"highest exit code of the members that have failed since the latest start"`
	// StopReason says why no further member starts; empty: the array goes on.
	StopReason  string `json:"-" cbor:"6,keyasint,omitempty"`
	StopMessage string `json:"-" cbor:"7,keyasint,omitempty"`
	// WaitReason says why no member is created yet: ReasonWaitingForDependency or ReasonDependencyFailed; empty: the
	// array waits for no other job.
	WaitReason  string `json:"-" cbor:"200,keyasint,omitempty"`
	WaitMessage string `json:"-" cbor:"201,keyasint,omitempty"`
	// LongestMS and ShortestMS are the charged times of the members that have succeeded; 0: there is none.
	LongestMS  int64 `json:"-" cbor:"630,keyasint,omitempty"`
	ShortestMS int64 `json:"-" cbor:"631,keyasint,omitempty"`
	// Price is filled by the API.
	Price *ArrayPrice `json:"price,omitempty" cbor:"-" doc:"absent in lists, and if the members are free"`
}

// MemberCounts counts the members of an array.
type MemberCounts struct {
	Total     int `json:"total" cbor:"1,keyasint"`
	Waiting   int `json:"waiting" cbor:"2,keyasint,omitempty"`
	Running   int `json:"running" cbor:"3,keyasint,omitempty" doc:"on a node, also while they start or stop"`
	Succeeded int `json:"succeeded" cbor:"4,keyasint,omitempty"`
	Failed    int `json:"failed" cbor:"5,keyasint,omitempty"`
	Cancelled int `json:"cancelled" cbor:"6,keyasint,omitempty"`
}

// ArrayPrice is the price of the members of an array, on the most expensive hardware that fits.
type ArrayPrice struct {
	MemberRate int64 `json:"member_rate_micro_usd_per_hour"`
	HourOfAll  int64 `json:"hour_of_all_micro_usd" doc:"cost if each member runs for an hour"`
	MaxCost    int64 `json:"max_cost_micro_usd,omitempty" doc:"cost if each member runs once for its max duration; absent: there is no max duration"`
}

// ReasonMembersFailed is the reason of an array that has ended with failed members.
const ReasonMembersFailed = "members_failed"

// ReasonStopRequested is the reason of a run or an array that a user has stopped.
const ReasonStopRequested = "stop_requested"

// NewArray returns an array whose members all wait. A nil spec gives nil. Instance.Validate refuses an invalid spec.
func NewArray(s *ArraySpec) *Array {
	if s == nil {
		return nil
	}
	a := &Array{ArraySpec: *s}
	if layout, err := s.Layout(); err == nil {
		a.States = bytes.Repeat([]byte{MemberWaiting}, layout.Size)
	}
	a.Count(0)
	return a
}

// Clone returns a copy that may be changed.
func (a *Array) Clone() *Array {
	n := *a
	n.States = slices.Clone(a.States)
	return &n
}

// Count sets Counts from States. running is the number of members on nodes.
func (a *Array) Count(running int) {
	count := func(s MemberState) int { return bytes.Count(a.States, []byte{s}) }
	a.Counts = MemberCounts{Total: len(a.States), Waiting: count(MemberWaiting) + count(MemberStored) - running, Running: running,
		Succeeded: count(MemberSucceeded), Failed: count(MemberFailed), Cancelled: count(MemberCancelled)}
}

// HasEnded reports whether all members have ended.
func (a *Array) HasEnded() bool { return a.Counts.Waiting+a.Counts.Running == 0 }

// WithStop returns a copy of the array that starts no further member. A nil or ended array is returned unchanged.
func (a *Array) WithStop(reason, message string) *Array {
	if a == nil || a.HasEnded() {
		return a
	}
	n := *a
	n.StopReason, n.StopMessage, n.WaitReason, n.WaitMessage = reason, message, "", ""
	return &n
}

// String returns a text such as "5 of 100 succeeded, 2 failed, 10 running, 83 waiting".
func (c MemberCounts) String() string {
	text := fmt.Sprintf("%d of %d succeeded", c.Succeeded, c.Total)
	for _, part := range []struct {
		count int
		word  string
	}{{c.Failed, "failed"}, {c.Cancelled, "cancelled"}, {c.Running, "running"}, {c.Waiting, "waiting"}} {
		if part.count > 0 {
			text += fmt.Sprintf(", %d %s", part.count, part.word)
		}
	}
	return text
}

// ArrayStatus returns the status of an array, with the same words as for a single job.
func (i *Instance) ArrayStatus() (s Status, reason, message string) {
	a := i.JobArray
	message = a.Counts.String()
	if a.StopMessage != "" {
		message += "; " + a.StopMessage
	}
	switch {
	case a.Counts.Running > 0 && i.Desired != DesiredRunning:
		return StatusRunning, "stopping", message
	case a.Counts.Running > 0:
		return StatusRunning, "running", message
	case a.Counts.Waiting > 0 && a.WaitReason != "":
		return StatusPending, a.WaitReason, a.WaitMessage
	case a.Counts.Waiting > 0:
		return StatusPending, ReasonWaitingForPlacement, message
	case a.Counts.Succeeded == a.Counts.Total:
		return StatusStopped, ReasonExited, a.Counts.String()
	case a.StopReason == ReasonStopRequested, a.StopReason == "" && a.Counts.Failed == 0:
		return StatusStopped, ReasonStopRequested, message
	case a.StopReason != "":
		return StatusFailed, a.StopReason, message
	}
	return StatusFailed, ReasonMembersFailed, fmt.Sprintf("%s: berth job ls --array %s --status FAILED shows which, and berth job submit %[2]s --again runs them again", message, i.Name)
}

// ArrayLayout is a parsed ArraySpec. The position of a member counts from 0 in the order of the members' numbers.
type ArrayLayout struct {
	Size      int
	MaxActive int // members in the queue and on nodes together
	indexes   []int
	sweep     []SweepParameter
}

var (
	indexRange = regexp.MustCompile(`^(\d{1,9})(?:-(\d{1,9})(?::(\d{1,9}))?)?$`)
	sweepName  = regexp.MustCompile(`^[a-zA-Z][a-zA-Z0-9_]{0,62}$`)
	bracedName = regexp.MustCompile(`\$?\{+[a-zA-Z][a-zA-Z0-9_]*\}+`)
)

func tooLargeError() error {
	return InvalidField("job_array", "has more than %d members: submit several arrays", MaxArraySize)
}

// Layout parses and checks the spec.
func (s *ArraySpec) Layout() (*ArrayLayout, error) {
	const field = "job_array.indexes"
	if err := cmp.Or(validateName(field, s.Indexes, MaxText), validateSweep(s.Sweep)); err != nil {
		return nil, err
	}
	l := &ArrayLayout{Size: 1, MaxActive: MaxArraySize, sweep: s.Sweep}
	list, limit, hasLimit := strings.Cut(s.Indexes, "%")
	if hasLimit {
		n, err := strconv.Atoi(limit)
		if err != nil || n < 1 {
			return nil, InvalidField(field, "%.40q: after %% comes the number of members that may run at a time, such as 0-99%%10", s.Indexes)
		}
		l.MaxActive = n
	}
	if list != "" || len(s.Sweep) == 0 {
		var err error
		if l.indexes, err = parseIndexes(field, list); err != nil {
			return nil, err
		}
		l.Size = len(l.indexes)
	}
	for _, p := range s.Sweep {
		if l.Size *= len(p.Values); l.Size > MaxArraySize {
			return nil, tooLargeError()
		}
	}
	return l, nil
}

// parseIndexes returns the sorted numbers of a list such as 1,3,10-20:5. A number that is named twice counts once.
func parseIndexes(field, list string) (indexes []int, err error) {
	for item := range strings.SplitSeq(list, ",") {
		m := indexRange.FindStringSubmatch(item)
		if m == nil {
			return nil, InvalidField(field, "%.40q is neither a number nor a range: write the indexes as in 0-99, 1,3,7 or 0-20:5", item)
		}
		first, _ := strconv.Atoi(m[1]) // the pattern allows only short numbers
		last, _ := strconv.Atoi(cmp.Or(m[2], m[1]))
		step, _ := strconv.Atoi(cmp.Or(m[3], "1"))
		switch {
		case last < first || step == 0:
			return nil, InvalidField(field, "%q has no members: a range goes upwards, in steps of 1 or more", item)
		case last > MaxArrayIndex:
			return nil, InvalidField(field, "%q goes beyond %d, the highest index", item, MaxArrayIndex)
		case len(indexes)+(last-first)/step >= MaxArraySize:
			return nil, tooLargeError()
		}
		for index := first; index <= last; index += step {
			indexes = append(indexes, index)
		}
	}
	slices.Sort(indexes)
	return slices.Compact(indexes), nil
}

func validateSweep(sweep []SweepParameter) error {
	const field = "job_array.sweep"
	err := validateCount(field, len(sweep), MaxSweepNames)
	for i := 0; i < len(sweep) && err == nil; i++ {
		p := sweep[i]
		switch {
		case !sweepName.MatchString(p.Name):
			return InvalidField(field, "%.40q can't be a name: use letters, digits and _, beginning with a letter", p.Name)
		case p.Name == indexParameter:
			return InvalidField(field, "{index} is the index of the member: choose another name")
		case slices.ContainsFunc(sweep[:i], func(o SweepParameter) bool { return strings.EqualFold(o.Name, p.Name) }):
			return InvalidField(field, "%s is named twice: give all its values in one list", p.Name)
		case len(p.Values) == 0:
			return InvalidField(field, "%s has no values", p.Name)
		}
		for _, value := range p.Values {
			err = cmp.Or(err, validateName(field+"."+p.Name, value, MaxSweepValue))
		}
	}
	if size := sweepSize(sweep); err == nil && size > maxSweepSize {
		return InvalidField(field, "the values have %d bytes; at most %d", size, maxSweepSize)
	}
	return err
}

func sweepSize(sweep []SweepParameter) (n int) {
	for _, p := range sweep {
		for _, value := range p.Values {
			n += len(value) + 1
		}
	}
	return n
}

// textSize returns the bytes that grow with the array; 0 for nil.
func (a *Array) textSize() int {
	if a == nil {
		return 0
	}
	return len(a.Indexes) + sweepSize(a.Sweep) + len(a.States)
}

// Number returns the number in the name of the member at a position.
func (l *ArrayLayout) Number(position int) int {
	if len(l.sweep) > 0 {
		return position
	}
	return l.indexes[position]
}

// Position returns the position of a member, by its name or id.
func (l *ArrayLayout) Position(ref string) (position int, exists bool) {
	_, number, ok := SplitMemberRef(ref)
	if !ok || len(l.sweep) > 0 {
		return number, ok && number < l.Size
	}
	return slices.BinarySearch(l.indexes, number)
}

// Values returns the values of the placeholders for the member at a position. The index changes fastest, then the last
// parameter of the sweep.
func (l *ArrayLayout) Values(position int) map[string]string {
	values := map[string]string{indexParameter: strconv.Itoa(position)}
	if n := len(l.indexes); n > 0 {
		values[indexParameter], position = strconv.Itoa(l.indexes[position%n]), position/n
	}
	for _, p := range slices.Backward(l.sweep) {
		values[p.Name], position = p.Values[position%len(p.Values)], position/len(p.Values)
	}
	return values
}

// MemberRef returns the name or the id of a member, from the name or the id of its array. No other instance has such a
// name, because other names have no underscore.
func MemberRef(array string, number int) string { return array + "_" + strconv.Itoa(number) }

// SplitMemberRef is the inverse of MemberRef.
func SplitMemberRef(ref string) (array string, number int, ok bool) {
	array, digits, _ := strings.Cut(ref, "_")
	number, err := strconv.Atoi(digits)
	return array, number, err == nil && number >= 0 && MemberRef(array, number) == ref
}

// Layout returns the layout of a stored array, which is valid.
func (a *Array) Layout() *ArrayLayout {
	l, _ := a.ArraySpec.Layout()
	return l
}

// ValuesOf returns the values of the placeholders for a member, by its name or id.
func (a *Array) ValuesOf(ref string) map[string]string {
	l := a.Layout()
	position, _ := l.Position(ref)
	return l.Values(position)
}

// Member returns the member of an array at a position, without a run. MemberSpec replaces the placeholders.
func (i *Instance) Member(l *ArrayLayout, position int) *Instance {
	number := l.Number(position)
	m := &Instance{
		ID: MemberRef(i.ID, number), Name: MemberRef(i.Name, number), Array: i.ID, Workspace: i.Workspace, Project: i.Project, Owner: i.Owner,
		ClusterID: i.ClusterID, Template: TemplateRef{Name: i.Template.Name}, Resources: i.Resources, Kind: i.Kind, Spec: i.Spec, Secrets: i.Secrets,
		Policies: i.Policies, SSHKeyBounds: i.SSHKeyBounds, Desired: DesiredRunning, CreatedAt: i.CreatedAt, UpdatedAt: i.UpdatedAt, Since: i.Since, ModifyIndex: i.ModifyIndex,
	}
	m.StoragePolicy = "delete"
	return m
}

// MemberSpec returns the spec of a member: the values replace the placeholders, and are in the environment.
func (i *Instance) MemberSpec(values map[string]string) RunSpec {
	s := i.Spec
	s.Entrypoint, s.Command, s.Env = slices.Clone(s.Entrypoint), slices.Clone(s.Command), slices.Clone(s.Env)
	for _, words := range [][]string{s.Entrypoint, s.Command} {
		for at := range words {
			words[at] = replacePlaceholders(words[at], values)
		}
	}
	for at := range s.Env {
		s.Env[at].Value = replacePlaceholders(s.Env[at].Value, values)
	}
	s.Env = append(s.Env, process.EnvVar{Name: "BERTH_ARRAY_NAME", Value: i.Name},
		process.EnvVar{Name: "BERTH_ARRAY_INDEX", Value: values[indexParameter]},
		process.EnvVar{Name: "BERTH_ARRAY_SIZE", Value: strconv.Itoa(len(i.JobArray.States))})
	for _, p := range i.JobArray.Sweep {
		s.Env = append(s.Env, process.EnvVar{Name: "BERTH_SWEEP_" + strings.ToUpper(p.Name), Value: values[p.Name]})
	}
	return s
}

// replacePlaceholders replaces {name} by the value with this name. Other braces stay, and so do ${name} of shells and
// {{name}} of template languages.
func replacePlaceholders(text string, values map[string]string) string {
	return bracedName.ReplaceAllStringFunc(text, func(match string) string {
		name, closing, _ := strings.Cut(match[1:], "}")
		if value, isKnown := values[name]; isKnown {
			return value + closing
		}
		return match
	})
}

// validateArray checks the fields that make an instance an array.
func (i *Instance) validateArray() error {
	switch {
	case i.JobArray == nil && i.Budget != nil:
		return InvalidField("budget_micro_usd", "only an array has a budget of its own: submit the job as an array with one member (--array 0), or limit its time (--max-duration)")
	case i.JobArray == nil:
		return nil
	case i.Kind != KindJob:
		return InvalidField("job_array", "template %s makes interactive instances: only jobs can be an array", i.Template.Name)
	case i.Group != "":
		return InvalidField("job_array", "the members of an array can't be gangs: leave out the array or the gang's members")
	case i.Budget != nil && (*i.Budget < 1 || *i.Budget > MaxMoney):
		return InvalidField("budget_micro_usd", "%s; a budget is more than 0 and at most %s", words.ExactMoney(*i.Budget), words.ExactMoney(MaxMoney))
	}
	l, err := i.JobArray.ArraySpec.Layout()
	if err != nil {
		return err
	}
	if last := MemberRef(i.Name, l.Number(l.Size-1)); len(last) > maxMemberName {
		return InvalidField("name", "the member %s would have %d characters; at most %d: choose a shorter name", last, len(last), maxMemberName)
	}
	longest := map[string]string{indexParameter: strconv.Itoa(MaxArrayIndex)}
	for _, p := range i.JobArray.Sweep {
		longest[p.Name] = slices.MaxFunc(p.Values, func(a, b string) int { return len(a) - len(b) })
	}
	spec := i.MemberSpec(longest)
	return spec.validateTexts()
}

// NoContainerError returns the error that an array or a gang has no container. The error suggests the command, with the
// name of the first member in place of %s.
func (i *Instance) NoContainerError(command string) error {
	kind, first := "a gang", ""
	if i.IsGang() {
		first = i.GangMembers[0].Name
	} else {
		kind, first = "an array", MemberRef(i.Name, i.JobArray.Layout().Number(0))
	}
	return Errorf(CodeConflict, "%s is %s, and each member has its own container: name a member, as in %s (berth job ls --array %[1]s shows the members)",
		i.Name, kind, strings.Replace(command, "%s", first, 1))
}

// MemberNumber returns the number in the name of a member of an array or a gang.
func (i *Instance) MemberNumber() string {
	if i.Group != "" {
		return strconv.Itoa(i.Rank)
	}
	_, number, _ := SplitMemberRef(i.Name)
	return strconv.Itoa(number)
}

// MemberTableName is the name of the file with MemberTable, beside the folders with the results of the members.
const MemberTableName = "members.csv"

// MemberTable returns a row of titles, and a row with the status, the values and the metrics of each member from the API.
func MemberTable(members []Instance, reports []jobmetrics.Report) (rows [][]string) {
	metrics, summaries := jobmetrics.Names(reports), jobmetrics.ByInstance(reports)
	for i := range members {
		m := &members[i]
		names := slices.Sorted(maps.Keys(m.Values))
		if i == 0 {
			rows = append(rows, slices.Concat([]string{"folder", "status", "exit_code"}, names, metrics))
		}
		row, summary := []string{m.MemberNumber(), m.JobStatus(), ""}, summaries[m.ID]
		if m.LatestRun != nil && m.LatestRun.ExitCode != nil {
			row[2] = strconv.Itoa(*m.LatestRun.ExitCode)
		}
		for _, name := range names {
			row = append(row, m.Values[name])
		}
		for _, name := range metrics {
			row = append(row, summary.Format(name, -1))
		}
		rows = append(rows, row)
	}
	return rows
}

// The words of JobStatus for a job that has ended without a failure.
const (
	JobSucceeded = "SUCCEEDED"
	JobCancelled = "CANCELLED"
)

// JobStatus returns the status, but JobSucceeded or JobCancelled for a stopped job that was started.
func (i *Instance) JobStatus() string {
	switch {
	case i.Kind != KindJob || i.Status != StatusStopped || i.Run == "" && i.JobArray == nil && i.Array == "":
		return string(i.Status)
	case i.Reason == ReasonExited, i.Reason == ReasonLauncherEnded:
		return JobSucceeded
	}
	return JobCancelled
}
