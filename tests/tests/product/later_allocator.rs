//! An agent beside an allocator of a later release, which also sends what the agent does not know.

use headroom_proto::v1::{
    AgentMessage, AllocatorMessage, ExecInput, ExecOutput, ReadFile, Welcome,
    agent_link_server::{AgentLink, AgentLinkServer},
    agent_message::Message as FromAgent,
    allocator_message::Message as Order,
};
use headroom_tests::{Daemon, LONG, Workspace, can_run, program};
use tokio::{net::TcpListener, sync::mpsc, time::timeout};
use tokio_stream::wrappers::{ReceiverStream, TcpListenerStream};
use tonic::{Request, Response, Status, Streaming, transport::Server};

/// Welcomes an agent, sends a message of a later release and then a question. The answers go to the test.
struct Later(mpsc::Sender<FromAgent>);

#[tonic::async_trait]
impl AgentLink for Later {
    type ConnectStream = ReceiverStream<Result<AllocatorMessage, Status>>;
    type AttachStream = tokio_stream::Empty<Result<ExecInput, Status>>;

    async fn attach(
        &self,
        _: Request<Streaming<ExecOutput>>,
    ) -> Result<Response<Self::AttachStream>, Status> {
        Err(Status::unimplemented("no command was ordered"))
    }

    async fn connect(
        &self,
        request: Request<Streaming<AgentMessage>>,
    ) -> Result<Response<Self::ConnectStream>, Status> {
        let welcome =
            Welcome { agent_id: "A1-1".into(), epoch: 1, step_ms: 100, ..Welcome::default() };
        let question = ReadFile { request_id: 7, file: "stdout".into(), ..ReadFile::default() };
        let orders = [Some(Order::Welcome(welcome)), None, Some(Order::ReadFile(question))];
        let (orders_in, orders_out) = mpsc::channel(orders.len());
        for message in orders {
            // A field that the agent does not know is read as no message at all.
            orders_in.try_send(Ok(AllocatorMessage { message })).expect("room");
        }
        let (said, mut messages) = (self.0.clone(), request.into_inner());
        tokio::spawn(async move {
            // The stream stays open as long as the agent speaks.
            let _open = orders_in;
            while let Ok(Some(AgentMessage { message: Some(message) })) = messages.message().await {
                let _ = said.send(message).await;
            }
        });
        Ok(Response::new(ReceiverStream::new(orders_out)))
    }
}

#[tokio::test]
async fn an_agent_ignores_what_it_does_not_know() {
    if !can_run() {
        return;
    }
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let (said, mut heard) = mpsc::channel(64);
    let server = Server::builder().add_service(AgentLinkServer::new(Later(said)));
    let serving = tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));

    let workspace = Workspace::new();
    let mut command = program("headroom agent");
    command.arg("--state-dir").arg(workspace.state()).args(["--listen", ""]);
    command.args(["--allocator", &format!("http://{address}")]);
    command.args(["--cgroup-parent", workspace.cgroups.parent()]);
    let _agent = Daemon::start(command, &workspace.path().join("agent.log"));
    let mut hellos = 0;
    let answer = async {
        while let Some(message) = heard.recv().await {
            match message {
                FromAgent::Hello(_) => hellos += 1,
                FromAgent::FileChunk(chunk) => return chunk.request_id,
                _ => {}
            }
        }
        0
    };
    let answer = timeout(LONG, answer).await.expect("an answer to the question");
    assert_eq!((answer, hellos), (7, 1), "the stream did not end");
    serving.abort();
}
