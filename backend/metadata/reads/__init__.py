"""The handlers of metadata reads, which respond from an image.

Read `dispatch` first. For a Metadata request, `dispatch` calls the handler in `topics` with a `reader`, which has the
broker's images and the client. The handler returns the response body. Every other module is such a handler, and is
named after what it describes.
"""
