module dunlin.interop/go-proxy

go 1.27.0
