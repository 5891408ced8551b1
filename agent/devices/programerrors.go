package devices

import (
	"maps"
	"slices"
	"time"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/model"
)

// reportProgramError tells the cluster about an event that a program on a GPU has caused: the runs on the GPU get the
// message. Only the first of several errors in a row is reported, because the first error usually causes the others.
func (m *Manager) reportProgramError(event gpu.Event) {
	var holders []string
	for _, device := range m.withSlices(event.UUID) {
		holders = append(holders, m.host.Checkpoint.DeviceHolders(device)...)
	}

	slices.Sort(holders)
	holders = slices.Compact(holders)
	message := event.ProgramError.Message
	if len(holders) > 1 {
		message += " (the GPU is shared, so another run may have caused this)"
	} else if m.hasDesktop(event.UUID) {
		message += " (the node's desktop also uses this GPU and may have caused this)"
	}

	for _, run := range holders {
		assignment := m.host.Runs.TakeProgramError(run)
		if assignment == nil { // for example, the run is stopping, or an error was reported recently
			continue
		}

		// IfRepeated is set for errors that faulty hardware can cause too.
		if len(holders) == 1 && event.IfRepeated != (gpu.Notice{}) {
			m.judgeRepetition(event, assignment)
		}

		text := message
		if len(assignment.Devices) > 1 {
			text += "; affected device: " + m.nameOfGPU(event.UUID)
		}

		m.host.Reports.Add(model.Report{ProgramErrors: []model.RunProgramError{
			{Run: run, Epoch: assignment.Epoch, Reason: event.ProgramError.Reason, Message: text}}})
	}
}

// A device is tested when repeatedRuns runs have had errors on it within repetitionWindow, without a successful run
// between them.
const (
	repeatedRuns     = 3
	repetitionWindow = 24 * time.Hour
)

// failedProgram is the latest run of a user with an error that faulty hardware can cause too.
type failedProgram struct {
	user, run string
	runs      int           // number of the user's runs with such an error; reset when a test is requested
	at        time.Duration // on the boot clock
}

// judgeRepetition handles an error of a run that has a device for itself. After errors of several runs the device is
// tested, and only the test can keep runs away, because anybody can write a faulty program. After errors of several
// people, operators get a notice too, unless a desktop may have caused the errors.
func (m *Manager) judgeRepetition(event gpu.Event, assignment *model.Assignment) {
	failed := failedProgram{user: assignment.Owner, run: assignment.Run, at: m.host.Boottime()}
	needsTest, people := m.events.addProgramError(deviceReason{event.UUID, event.IfRepeated.Reason}, failed)
	if needsTest {
		m.updateHealth(event.UUID, (*checkpoint.DeviceHealth).RequestTest)
	}
	if people >= repeatedRuns && !m.hasDesktop(event.UUID) {
		m.storeEventNotice(event.UUID, event.IfRepeated)
	}
}

// addProgramError remembers an error, and returns the number of people with such errors. needsTest is true for every
// repeatedRuns-th run.
func (s *eventState) addProgramError(key deviceReason, failed failedProgram) (needsTest bool, people int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	list := slices.DeleteFunc(s.programErrors[key], func(p failedProgram) bool { return failed.at-p.at > repetitionWindow })
	failed.runs = 1
	if i := slices.IndexFunc(list, func(p failedProgram) bool { return p.user == failed.user }); i >= 0 {
		failed.runs += list[i].runs
		if list[i].run == failed.run { // each run counts once
			failed.runs--
		}
		list = slices.Delete(list, i, i+1)
	}

	list = append(list, failed)
	s.programErrors[key] = list
	runs := 0
	for _, p := range list {
		runs += p.runs
	}

	if runs >= repeatedRuns {
		for i := range list {
			list[i].runs = 0
		}
	}
	return runs >= repeatedRuns, len(list)
}

// forgetProgramErrors forgets the errors on the devices of a run that has succeeded, unless the run had such an error
// itself.
func (s *eventState) forgetProgramErrors(run string, devices []model.DeviceAllocation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.programErrors, func(key deviceReason, list []failedProgram) bool {
		return slices.ContainsFunc(devices, func(d model.DeviceAllocation) bool { return d.UUID == key.device }) &&
			!slices.ContainsFunc(list, func(p failedProgram) bool { return p.run == run })
	})
}
