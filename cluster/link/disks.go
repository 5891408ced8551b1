package link

import "berth/model"

func (a *agent) Disks() model.DiskService { return nil }

func (a *agent) KeptCopies() model.ObjectStore { return nil }
