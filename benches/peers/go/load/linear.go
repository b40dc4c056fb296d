package main

import (
	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	"github.com/envoyproxy/go-control-plane/pkg/cache/v3"

	"portolan-peer/internal/peer"
)

// linear has a LinearCache for each group and type. The caches share their messages.
type linear struct {
	peer.Caches[*cache.LinearCache]
}

func newLinear() *linear {
	l := &linear{}
	l.New = func(url string) *cache.LinearCache { return cache.NewLinearCache(url) }
	return l
}

func (l *linear) update(groups []string, url string, _ int, messages ...types.Resource) {
	changed := make(map[string]types.Resource, len(messages))
	for _, message := range messages {
		changed[cache.GetResourceName(message)] = peer.Encode(message)
	}
	peer.InParallel(len(groups), func(g int) { peer.Check(l.Of(groups[g], url).UpdateResources(changed, nil)) })
}
