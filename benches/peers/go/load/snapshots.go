package main

import (
	"strconv"
	"sync"

	"github.com/envoyproxy/go-control-plane/pkg/cache/types"

	"portolan-peer/internal/peer"
)

// snapshots gives each group a snapshot of its own, as if the groups differed. They share messages and hashes.
type snapshots struct {
	*peer.Snapshots
	// The current *peer.Set of each group and type.
	sets sync.Map
}

func (s *snapshots) update(groups []string, url string, revision int, messages ...types.Resource) {
	changed, version := peer.NewSet(url, messages...), strconv.Itoa(revision)
	peer.InParallel(len(groups), func(g int) {
		key := [2]string{groups[g], url}
		found, _ := s.sets.Load(key)
		previous, _ := found.(*peer.Set)
		next := previous.With(changed)
		s.sets.Store(key, next)
		s.Publish(groups[g], version, next)
	})
}
