package agent

import "berth/model"

func (a *Agent) Disks() model.DiskService { return nil }

func (a *Agent) KeptCopies() model.ObjectStore { return nil }
