package fakecluster

import "berth/model"

func (c *cluster) Disks() model.DiskService { return nil }

func (c *cluster) KeptCopies() model.ObjectStore { return nil }
