// The files in an attempt's sandbox, and its results in the store. They are downloaded, and never shown.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { useAnswer } from "./answer";
import { size } from "./format";
import { type Source, fileUrl } from "./output";
import { Name } from "./parts";

interface Listing {
  entries: { name: string; is_directory: boolean; size_bytes: number }[];
  is_all: boolean;
  results: { name: string; size_bytes: number }[];
  problem: string | null;
}

export function Files({ step, ...source }: Source & { step: number }): JSX.Element {
  const [path, setPath] = useState<string[]>([]);
  const { data, fault } = useAnswer<Listing>(fileUrl("files", source, path.join("/")), step);
  const open = (label: string, to: string[]) => (
    <button type="button" class="link" onClick={() => setPath(to)}>
      <Name>{label}</Name>
    </button>
  );
  return (
    <section class="panel files">
      <h2>Files{path.length > 0 && ` in ${path.join("/")}`}</h2>
      <ul class="rows">
        {path.length > 0 && <li>{open("../", path.slice(0, -1))}</li>}
        {data?.entries.map(({ name, is_directory, size_bytes }) => (
          <li key={name}>
            {is_directory ? (
              open(`${name}/`, [...path, name])
            ) : (
              <a href={fileUrl("download", source, [".", ...path, name].join("/"))} download>
                <Name>{name}</Name>
              </a>
            )}
            <span class="value muted">{!is_directory && size(size_bytes)}</span>
          </li>
        ))}
        {path.length === 0 &&
          data?.results.map(({ name, size_bytes }) => (
            <li key={`stored ${name}`}>
              <a href={fileUrl("result", source, name)} download>
                <Name>{`${name} (stored, as tar)`}</Name>
              </a>
              <span class="value muted">{size(size_bytes)}</span>
            </li>
          ))}
      </ul>
      <p class="note">{fault ?? data?.problem ?? (data?.is_all === false ? "There are more; `headroom cp` copies all." : data?.entries.length === 0 && "None.")}</p>
    </section>
  );
}
