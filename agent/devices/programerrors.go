package devices

import (
	"slices"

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
		message += "; other runs share the GPU, so that the cause may be a program of another run"
	}
	for _, run := range holders {
		assignment := m.host.Runs.TakeProgramError(run)
		if assignment == nil {
			continue
		}
		text := message
		if len(assignment.Devices) > 1 {
			text += "; the error happened on " + m.nameOfGPU(event.UUID)
		}
		m.host.Reports.Add(model.Report{ProgramErrors: []model.RunProgramError{
			{Run: run, Epoch: assignment.Epoch, Reason: event.ProgramError.Reason, Message: text}}})
	}
}
