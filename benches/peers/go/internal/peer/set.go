package peer

import (
	"context"
	"maps"

	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	"github.com/envoyproxy/go-control-plane/pkg/cache/v3"
	"google.golang.org/protobuf/types/known/emptypb"
)

// Encode returns a message that consists of the encoded bytes of another one. The library marshals a resource for each response,
// which then only copies these bytes.
func Encode(message types.Resource) types.Resource {
	body, err := cache.MarshalResource(message)
	Check(err)
	encoded := &emptypb.Empty{}
	encoded.ProtoReflect().SetUnknown(body)
	return encoded
}

// A Set has resources of one type, with their hashes. It is immutable.
type Set struct {
	url    string
	items  map[string]types.ResourceWithTTL
	hashes map[string]string
	// prepared has the bytes that WithReuseUnchangedResources keeps for delta responses, in a private field. Each copy of the
	// snapshot shares these bytes, so the library neither marshals nor hashes them for a response.
	prepared cache.Snapshot
}

// NewSet encodes and hashes each message once.
func NewSet(url string, messages ...types.Resource) *Set {
	set := &Set{url: url, items: make(map[string]types.ResourceWithTTL, len(messages))}
	for _, message := range messages {
		set.items[cache.GetResourceName(message)] = types.ResourceWithTTL{Resource: Encode(message)}
	}
	set.prepared.Resources[cache.GetResponseType(url)].Items = set.items
	// Only a cache with the option makes a snapshot keep its bytes.
	Check(NewSnapshotCache().SetSnapshot(context.Background(), "", &set.prepared))
	Check(set.prepared.ConstructVersionMap())
	set.hashes = set.prepared.GetVersionMap(url)
	return set
}

// Single is a set with one message whose hash is known. It keeps no encoded copy.
func Single(url string, message types.Resource, hash string) *Set {
	name := cache.GetResourceName(message)
	return &Set{url: url, items: map[string]types.ResourceWithTTL{name: {Resource: message}}, hashes: map[string]string{name: hash}}
}

// Select returns the resources with these names.
func (s *Set) Select(names []string) *Set {
	own := &Set{s.url, make(map[string]types.ResourceWithTTL, len(names)), make(map[string]string, len(names)), s.prepared}
	for _, name := range names {
		own.items[name], own.hashes[name] = s.items[name], s.hashes[name]
	}
	return own
}

// With returns a copy in which the resources of changed are added or replaced, without the removed names. The receiver may be nil.
func (s *Set) With(changed *Set, removed ...string) *Set {
	if s == nil {
		return &Set{changed.url, maps.Clone(changed.items), maps.Clone(changed.hashes), changed.prepared}
	}
	next := &Set{s.url, maps.Clone(s.items), maps.Clone(s.hashes), changed.prepared}
	maps.Copy(next.items, changed.items)
	maps.Copy(next.hashes, changed.hashes)
	for _, name := range removed {
		delete(next.items, name)
		delete(next.hashes, name)
	}
	return next
}

// snapshot has its VersionMap, so SetSnapshot hashes nothing.
func (s *Set) snapshot(version string) *cache.Snapshot {
	snapshot := s.prepared
	snapshot.Resources[cache.GetResponseType(s.url)] = cache.Resources{Version: version, Items: s.items}
	snapshot.VersionMap = map[string]map[string]string{s.url: s.hashes}
	return &snapshot
}
