package main

import (
	"fmt"

	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	"github.com/envoyproxy/go-control-plane/pkg/cache/v3"
	"github.com/envoyproxy/go-control-plane/pkg/resource/v3"
)

// linear has a LinearCache for each group and type. They are all created before the first client connects.
type linear struct {
	mux                 *cache.MuxCache
	clusters, endpoints []*cache.LinearCache
	size                int
}

func newLinear() *linear {
	return &linear{mux: &cache.MuxCache{
		Classify:      func(r *cache.Request) string { return r.GetNode().GetCluster() + r.GetTypeUrl() },
		ClassifyDelta: func(r *cache.DeltaRequest) string { return r.GetNode().GetCluster() + r.GetTypeUrl() },
		Caches:        map[string]cache.Cache{},
	}}
}

func (l *linear) fill(groups int, url string, build func(i, revision int) types.Resource) (caches []*cache.LinearCache) {
	for g := range groups {
		resources := map[string]types.Resource{}
		for i := range l.size {
			resources[name(i)] = build(i, 0)
		}
		caches = append(caches, cache.NewLinearCache(url, cache.WithInitialResources(resources)))
		l.mux.Caches[fmt.Sprint("g", g)+url] = caches[g]
	}
	return caches
}

func (l *linear) update(caches []*cache.LinearCache, revision int, build func(i, revision int) types.Resource) {
	at := revision * 7919 % l.size
	for _, c := range caches {
		check(c.UpdateResource(name(at), build(at, revision)))
	}
}

func (l *linear) load(groups, size int) {
	l.size = size
	l.clusters = l.fill(groups, resource.ClusterType, makeCluster)
	fmt.Println("ok")
}

func (l *linear) change(revision int) {
	l.update(l.clusters, revision, makeCluster)
	fmt.Println("ok")
}

func (l *linear) changeEndpoints(revision int) {
	if revision == 0 {
		l.endpoints = l.fill(len(l.clusters), resource.EndpointType, makeAssignment)
	} else {
		l.update(l.endpoints, revision, makeAssignment)
	}
	fmt.Println("ok")
}
