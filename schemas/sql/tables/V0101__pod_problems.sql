-- The lasting problems that pods report; see record_problems().
CREATE TABLE @schema@.pod_problems (
    pod          text        NOT NULL,
    event        text        NOT NULL,
    subject      text        NOT NULL, -- such as a topic or handler; '' if the event has none
    severity     text        NOT NULL,
    message      text        NOT NULL,
    advice       text        NOT NULL,
    detail       text        NOT NULL,
    since        timestamptz NOT NULL,
    expires_at   timestamptz NOT NULL,
    outlasts_pod boolean     NOT NULL, -- it stays until expires_at even if the pod no longer reports it
    PRIMARY KEY (pod, event, subject)
);
