package devices

import (
	"maps"
	"slices"
	"time"

	"berth/agent/checkpoint"
	"berth/gpu"
	"berth/model"
)

// reportProgramError reports a GPU error caused by user code to the cluster, which shows it on the GPU's runs. Only the
// first of a series of errors is reported, because it usually causes the rest.
func (m *Manager) reportProgramError(event gpu.Event) {
	var holders []string // the runs on the GPU or its MIG devices
	for _, device := range m.withMIGDevices(event.UUID) {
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
		if assignment == nil { // nothing to report: for example, the run is stopping, or had an error recently
			continue
		}

		hardwareMayBeCause := event.IfRepeated != (gpu.Notice{}) // only such errors have a notice for repetitions
		if len(holders) == 1 && hardwareMayBeCause {
			m.checkRepeatedErrors(event, assignment)
		}

		text := message
		if len(assignment.Devices) > 1 {
			text += "; affected device: " + m.nameOfGPU(event.UUID)
		}

		report := model.RunProgramError{
			Run:     run,
			Epoch:   assignment.Epoch,
			Reason:  event.ProgramError.Reason,
			Message: text,
		}
		m.host.Reports.Add(model.Report{ProgramErrors: []model.RunProgramError{report}})
	}
}

// A device is tested once repeatedRuns runs have had errors on it within repetitionWindow, with no successful run in
// between.
const (
	repeatedRuns     = 3
	repetitionWindow = 24 * time.Hour
)

// failedProgram sums up one user's runs that had the same error on the same device. The error is one that faulty
// hardware could also have caused.
type failedProgram struct {
	user string
	run  string        // the user's latest run with the error
	runs int           // how many of the user's runs have had the error since the last test was requested
	at   time.Duration // when the latest error happened, on the boot clock
}

// checkRepeatedErrors handles an error in a run that has the device to itself. If several runs have had the error, it
// requests a test. Only the test can take the device out of service, because anybody can write a buggy program. If
// several users have had the error, operators also get a notice, unless a desktop may be the cause.
func (m *Manager) checkRepeatedErrors(event gpu.Event, assignment *model.Assignment) {
	failed := failedProgram{user: assignment.Owner, run: assignment.Run, at: m.host.Boottime()}
	needsTest, users := m.events.addProgramError(deviceReason{event.UUID, event.IfRepeated.Reason}, failed)
	if needsTest {
		m.updateHealth(event.UUID, (*checkpoint.DeviceHealth).RequestTest)
	}
	if users >= repeatedRuns && !m.hasDesktop(event.UUID) { // the same threshold, but counting users
		m.storeEventNotice(event.UUID, event.IfRepeated)
	}
}

// addProgramError records an error, and returns the number of users who have recently had the same one. needsTest is
// true each time another repeatedRuns runs have had it.
func (s *eventState) addProgramError(key deviceReason, failed failedProgram) (needsTest bool, users int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	// list has one entry per user. Drop the entries that have expired.
	list := slices.DeleteFunc(s.programErrors[key], func(p failedProgram) bool {
		return failed.at-p.at > repetitionWindow
	})

	// Replace the user's previous entry, and carry its count over.
	failed.runs = 1
	if i := slices.IndexFunc(list, func(p failedProgram) bool { return p.user == failed.user }); i >= 0 {
		failed.runs = list[i].runs
		if list[i].run != failed.run { // each run counts only once
			failed.runs++
		}
		list = slices.Delete(list, i, i+1)
	}
	list = append(list, failed)
	s.programErrors[key] = list

	runs := 0
	for _, p := range list {
		runs += p.runs
	}
	if runs < repeatedRuns {
		return false, len(list)
	}

	// Start counting again for the next test.
	for i := range list {
		list[i].runs = 0
	}
	return true, len(list)
}

// forgetProgramErrors forgets the errors on a successful run's devices, since the hardware evidently works. It keeps
// any kind of error that this run also had.
func (s *eventState) forgetProgramErrors(run string, devices []model.DeviceAllocation) {
	s.mu.Lock()
	defer s.mu.Unlock()

	maps.DeleteFunc(s.programErrors, func(key deviceReason, list []failedProgram) bool {
		usedDevice := slices.ContainsFunc(devices, func(d model.DeviceAllocation) bool { return d.UUID == key.device })
		hadError := slices.ContainsFunc(list, func(p failedProgram) bool { return p.run == run })
		return usedDevice && !hadError
	})
}
