"""The command line and the Python client choose, send and fetch the same files. Each case runs with both."""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

FUNCTIONS = r"""
cli_run() { headroom run --queue --wait --cpus 0.1 --memory 32MiB --name $JOB "$@" >&2; }
cli_fetch() { headroom job fetch $JOB "$@" >&2; }
python_run() { python $AS_COMMAND run --name $JOB "$@"; }
python_fetch() { python $AS_COMMAND fetch $JOB "$@"; }
run() { ${CLIENT}_run "$@"; }
fetch() { ${CLIENT}_fetch "$@"; }
fails() { if "$@"; then echo "$1 has succeeded"; fi; }
create() { for path; do mkdir -p "$(dirname "$path")"; echo x > "$path"; done; }
sent() { run "$@" find . ! -type d ! -name 'std???' ! -path './.headroom*' -printf '%P\n'; headroom logs $JOB | sort; }
contents() { (cd $1; grep -rH '' * | sort); }
stored() { until headroom inspect $JOB | grep 'in the store' > /dev/null; do sleep 0.1; done; }
"""
TREE = r"""
cat > make <<'END'
mkdir -p out/locked/deep out/empty; cd out
echo data > locked/deep/a; ln locked/deep/a hard; echo x > program; echo x > größe; echo x > $(printf %0150d 0)
for at in 1 2 3 4 5 6; do echo $at | dd of=sparse bs=1M seek=$at status=none; done; truncate -s 8M sparse hole
ln -s ../hard locked/relative; ln -s locked folder; ln -s nowhere dangling
find . -exec touch -h -d 2020-02-02 {} +; chmod 775 program; chmod -R a-w locked; chmod 555 .
END
cat > describe <<'END'
cd $1; find out -type l -printf '%p %l\n' -o -type d -printf '%p %m\n' -o -printf '%p %m %n %s %Ts\n' | sort
cksum out/hard out/sparse out/hole
END
mkdir local; (cd local; sh ../make); sh describe local > expected
"""


@dataclass(frozen=True)
class Case:
    name: str
    script: str
    words: str
    """All of its standard output."""
    notices: tuple[str, ...] = ()
    """Parts of its standard error."""


CASES = [
    Case(
        "what Git tracks is sent, and what it excludes is not",
        """git init -q; create a.csv b.csv secret.env new data/kept data/other; printf '*.csv\ndata/\n' > .gitignore
        echo secret.env > .git/info/exclude; git add -f a.csv data/kept; sent --dir .""",
        ".gitignore a.csv data/kept new",
        ("leaves out b.csv, data/other, secret.env;",),
    ),
    Case(
        "the user's rules for all repositories count in one",
        """create a.key b.key top sub/top; export XDG_CONFIG_HOME=$(mktemp -d); mkdir $XDG_CONFIG_HOME/git
        printf '*.key\\n/top\\n' > $XDG_CONFIG_HOME/git/ignore; ln -s ~/.config/headroom $XDG_CONFIG_HOME
        echo '!b.key' > .gitignore; sent --dir .; git init -q; sent --dir .
        echo top > .git/named; git config core.excludesFile .git/named; sent --dir .""",
        ".gitignore a.key b.key sub/top top .gitignore b.key sub/top .gitignore a.key b.key",
        ("leaves out a.key, top;",),
    ),
    Case(
        "the nearest rule decides, also without a repository",
        r"""create top sub/top build/a sub/build/a sub/build/a.key lib/build x/y/z.log x/keep.log a1 ab '#a' .env
        printf '%s\r\n' '# .env' /top build/ '*.key ' 'x/**/*.log' '!keep.log' 'a[!b-z]' '\#a' > .gitignore
        echo '!build/' > sub/.gitignore; mkfifo pipe; sent --dir .""",
        ".gitignore ab lib/build sub/.gitignore sub/build/a sub/top x/keep.log",
        ("leaves out #a, .env, a1, build/, pipe, sub/build/a.key, top, x/y/z.log;",),
    ),
    Case(
        "the rules above a folder count up to the top of its repository, as they do for Git",
        r"""echo '*.py' > .gitignore; mkdir repo; cd repo; git init -q
        create ml/train/{a.py,key.pem,kept.pem,top,local,'{a,b}',b,logs/1,deep/top}; echo local > .git/info/exclude
        printf '*.pem\n/top\nml/train/top\n{a,b}\n' > .gitignore; printf 'logs/\n!kept.pem\n' > ml/.gitignore
        cd ml/train; sent --dir .; git ls-files --others --exclude-standard | sort""",
        "a.py b deep/top kept.pem a.py b deep/top kept.pem",
        ("leaves out key.pem, local, logs/, top, {a,b};",),
    ),
    Case(
        "a folder that its repository ignores is sent if it is named",
        r"""git init -q; printf 'build/\n*.o\n' > .gitignore; create build/x/{a.o,.env}; sent --dir build/x""",
        "a.o",
        ("leaves out .env;",),
    ),
    Case(
        "the usual files with secrets are sent only if they are tracked, excepted or uploaded",
        r"""create .env .env.example .env.test .ssh/id .aws/credentials sub/.netrc a; sent --dir .
        git init -q; git add .env.example; echo '!.env.test' > .gitignore; sent --dir . --upload .env""",
        "a .env .env.example .env.test .gitignore a",
        ("leaves out .aws/, .env, .env.example, .env.test, .ssh/, sub/.netrc;",),
    ),
    Case(
        "a .gitignore counts in UTF-16, with a byte order mark, and with a comment in Latin-1",
        r"""create {a,b,c}/secret.txt; printf 'secret.txt\r\n' | iconv -t UTF-16 > a/.gitignore
        printf '\xef\xbb\xbfsecret.txt\n' > b/.gitignore; printf '# \xe4\nsecret.txt\n' > c/.gitignore; sent --dir .""",
        "a/.gitignore b/.gitignore c/.gitignore",
        ("leaves out a/secret.txt, b/secret.txt, c/secret.txt;",),
    ),
    Case(
        "a linked working tree has the rules of its repository",
        """git init -q main; cd main; echo secret > .git/info/exclude
        git -c user.name=a -c user.email=a@b commit -q --allow-empty -m first; git worktree add -q ../linked
        cd ../linked; create secret a; sent --dir .""",
        "a",
        ("leaves out secret;",),
    ),
    Case(
        "a nested repository has its own rules, and each has its own letter case",
        """git init -q; git config core.ignoreCase true; printf '*.log\n*.PEM\n' > .gitignore; git init -q lib
        create a.log k.pem lib/{t.log,k.pem,hidden,kept}; printf 'hidden\nkept\n' > lib/.git/info/exclude
        git -C lib add -f kept; sent --dir .""",
        ".gitignore lib/k.pem lib/kept lib/t.log",
        ("leaves out a.log, k.pem, lib/hidden;",),
    ),
    Case(
        "a sign-in is not sent, and a submodule is sent although a rule matches it",
        """create .config/headroom/member.key xdg/headroom/{member.key,python.json} vendor/lib/a; git init -q
        (cd vendor/lib; git init -q; git add a; git -c user.name=a -c user.email=a@b commit -qm a)
        echo vendor/ > .gitignore; git add -f vendor/lib 2> /dev/null; sent --dir .""",
        ".gitignore vendor/lib/a",
        ("leaves out .config/headroom/, xdg/headroom/member.key, xdg/headroom/python.json;",),
    ),
    Case(
        "uploads add what the folder lacks",
        """create p/data/a p/tmp/a far/b conf; printf 'data\ntmp\n' > p/.gitignore; ln -s ../far p/far; ln -s /no p/out
        sent --dir p --upload p/data --upload p/far --upload conf:etc/renamed""",
        ".gitignore data/a etc/renamed far/b out",
        ("leaves out tmp/;", "p/PATH:PATH", "has links that lead out of it: out -> /no;"),
    ),
    Case(
        "wrong uploads are refused",
        """create a/conf b/conf; fails run --upload a/conf --upload b/conf true
        fails run --upload a/conf:../conf true; fails run --dir mistyped true""",
        "",
        ("write FILE:NAME for one", "is not a path inside the task's sandbox", "mistyped"),
    ),
    Case(
        "a tree arrives as it is, but with writable folders and relative links",
        TREE
        + """ln -s $PWD/local/out/hard local/absolute; chmod +x describe
        run --dir local --upload describe sh -c 'readlink absolute; ./describe .'
        headroom logs $JOB | sort | diff <(sed 's/ 555$/ 755/; $a out/hard' expected | sort) -""",
        "",
    ),
    Case(
        "a tree returns as it was left, also over itself and over that of another job",
        TREE
        + """check() { fetch got; sh describe got/1 | diff expected -; [ $(du -sm got/1 | cut -f1) = 1 ]; }
        again() { run --array 0-1 --upload make --output out sh make; stored; }
        again; check; check; again; check; find got -name '.headroom-fetch-*'""",
        "",
    ),
    Case(
        "what a killed fetch has left is removed, but not the folder of a running fetch or of another machine",
        """run --output r touch r; own=got/.headroom-fetch-$HOSTNAME@
        create ${own}1/locked/killed ${own}2/running got/.headroom-fetch-far@3/remote outside/kept
        ln -s $PWD/outside ${own}1/link; chmod 555 ${own}1/locked; exec 9< ${own}2; flock 9
        fetch got; find got/.headroom-fetch-* outside ! -type d -printf '%f\\n' | sort""",
        "kept remote running",
    ),
    Case(
        "a glob matches no unchanged input, and a name does",
        """create p/same.csv p/edited.csv p/named got/own
        run --dir p --output '*.csv' --output named --output 'd/**/*.{a,b}' sh -c '
            mkdir -p d/e; echo new | tee edited.csv new.csv d/deep.csv d/1.a d/e/2.b d/e/3.c'
        fetch got; contents got""",
        "d/1.a:new d/e/2.b:new edited.csv:new named:x new.csv:new own:x",
    ),
    Case(
        "the results of two jobs are not mixed, and a missing one holds up no other",
        """run --array 0-2 --output r --output '*.t' sh -c 'echo old | tee r old.t'; fetch got
        fails run --array 0-2 --output r --output '*.t' sh -c '
            [ $HEADROOM_INDEX = 0 ] || echo new | tee r new.t; [ $HEADROOM_INDEX != 1 ]'
        fails fetch got; contents got; cat got/.headroom-earlier-*/*/* | uniq -c""",
        "1/new.t.partial:new 1/r.partial:new 2/new.t:new 2/r:new 6 old",
        ("moved earlier results to", "-0 on node", "what it has left is in got/1/r.partial"),
    ),
    Case(
        "each client knows what the other has fetched, and a deleted result stays here",
        """printf 'n,note\na,"x,y"\nb*,=1\n' > rows
        cli_run --each-row rows --output '{n}.*' sh -c 'echo x | tee b2.t "$HEADROOM_ROW_N.t"'
        ${OTHER}_fetch got; fetch got; stored; cli_fetch other --delete; fails fetch got
        ls -A got; contents got | sed s/$JOB//""",
        """.headroom-fetched.json 1 2 manifest.csv 1/a.t:x 2/b*.t:x manifest.csv:1,-1,succeeded,0,a,"x,y"
        manifest.csv:2,-2,succeeded,0,b*,'=1 manifest.csv:folder,task_id,state,exit_code,n,note""",
        ("deleted",),
    ),
    Case(
        "a success outlives a retry that fails, and is named as an earlier one",
        """run --output r sh -c 'echo $HEADROOM_ATTEMPT > r; [ $HEADROOM_ATTEMPT = 1 ]'; stored
        headroom job retry $JOB >&2; fails headroom wait $JOB >&2; fails fetch got; contents got""",
        "r:1",
        ("it was started again, and has not succeeded since",),
    ),
    Case(
        "a link in the destination is replaced and not followed",
        """create elsewhere/a; mkdir -p got/out; ln -s ../../elsewhere got/out/sub
        run --output out sh -c 'mkdir -p out/sub; echo new > out/sub/a'; fetch got; contents .""",
        "elsewhere/a:x got/out/sub/a:new",
    ),
    Case(
        "a checkpoint keeps the inputs that the task has left in it",
        """create state/1 state/2; run --upload state --checkpoint state sh -c '
            [ $HEADROOM_ATTEMPT = 2 ] || { rm state/1; exit 85; }; ls state'; headroom logs $JOB""",
        "2",
    ),
]


def passes(case: Case, client: str, other: str) -> bool:
    job = f"{client}{CASES.index(case)}"
    Path(job).mkdir()
    variables = f"JOB={job} CLIENT={client} OTHER={other} AS_COMMAND={Path(__file__).with_name('as_command.py')}"
    command = ["timeout", "150", "bash", "-ec", variables + FUNCTIONS + case.script]
    done = subprocess.run(command, cwd=job, capture_output=True, text=True)
    unsaid = [notice for notice in case.notices if notice not in done.stderr]
    if done.returncode == 0 and done.stdout.split() == case.words.split() and not unsaid:
        return True
    head = f"FAILED with {client}: {case.name}\nexit code {done.returncode}; expected {case.words!r} and {unsaid}"
    print(head, done.stdout, done.stderr, sep="\n", file=sys.stderr)
    return False


with ThreadPoolExecutor(6) as pool:
    runs = [pool.submit(passes, case, *pair) for case in CASES for pair in [("cli", "python"), ("python", "cli")]]
sys.exit(not all(run.result() for run in runs))
