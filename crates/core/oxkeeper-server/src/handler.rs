//! A slot in which a service registers an asynchronous handler for the server to call.

use std::pin::Pin;
use std::sync::Arc;

use parking_lot::Mutex;

type HandlerFuture<Response> = Pin<Box<dyn Future<Output = Response> + Send>>;
type Handler<Request, Response> = Arc<dyn Fn(Request) -> HandlerFuture<Response> + Send + Sync>;

/// Holds the handler of one kind of request, if a service has registered one.
pub struct HandlerSlot<Request, Response>(Mutex<Option<Handler<Request, Response>>>);

impl<Request, Response> Default for HandlerSlot<Request, Response> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<Request, Response> HandlerSlot<Request, Response> {
    /// Registers the function that computes the response to each request.
    pub fn set_handler<F>(&self, handler: impl Fn(Request) -> F + Send + Sync + 'static)
    where
        F: Future<Output = Response> + Send + 'static,
    {
        *self.0.lock() = Some(Arc::new(move |request| Box::pin(handler(request))));
    }

    /// Drops the handler. A service must call this when the server stops.
    pub fn clear_handler(&self) {
        self.0.lock().take();
    }

    /// Starts handling a request. Returns `None` if there is no handler.
    pub(crate) fn dispatch(&self, request: Request) -> Option<HandlerFuture<Response>> {
        let handler = self.0.lock().clone()?;
        Some(handler(request))
    }
}
